"""Fencing of a member that is paused past its TTL, with real processes and etcd."""

import signal

import pytest

from actors.testing import eventually
from tests.actors.node.cluster._processes import START, peer
from tests.leases._etcd import EtcdServer

pytest.importorskip("leases.etcd")

TTL = 5


async def test_a_member_that_was_stopped_past_its_ttl_is_fenced_in_both_directions(etcd_default: EtcdServer) -> None:
    """Only the lease expires, not the link. Both late messages and buffered requests must be dropped."""
    settings = {
        "store": etcd_default.url("fencing"),
        "ttl": TTL,
        "listen": ["tcp://127.0.0.1:0"],
        "links": {"beat": 0.3, "dead": 60},
    }
    async with peer("a", **settings) as a, peer("b", **settings) as b, peer("c", **settings) as c:
        for one, other in ((a, b), (b, a), (b, c), (c, a)):
            assert await one.do(f"watch {other.name}") == "done"
        a.signal(signal.SIGSTOP)
        await b.order("tell a buffered")  # Buffered in the paused node's socket.
        await eventually(lambda: b.ends == ["a lost"], START)
        await eventually(lambda: c.ends == ["a lost"], START)
        assert "c" in b.others
        await a.order("tell b late")  # Uses the stale ref immediately after the resume.
        a.signal(signal.SIGCONT)
        await eventually(lambda: a.outcomes("tell b late"), START)
        await eventually(lambda: a.ends == ["b lost"], START)
        for one in (a, b, c):  # It has rejoined.
            await eventually(lambda: len(one.others) == 2, START)  # noqa: B023
        assert await b.do("ask a hello") == "a: hello"
        assert await a.do("ask b hello") == "b: hello"
        assert a.all("heard") == b.all("heard") == ["hello"]
        assert (a.ends, b.ends, c.ends) == (["b lost"], ["a lost"], ["a lost"])
