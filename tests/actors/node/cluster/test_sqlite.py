"""A cluster of real processes that share a SQLite file."""

from __future__ import annotations

import signal

from actors.testing import eventually
from tests.actors.node.cluster._processes import START, peer


async def test_nodes_discover_each_other_and_drop_a_killed_member(tmp_path):
    settings = {"store": f"sqlite:{tmp_path}/state.db", "ttl": 5, "listen": ["tcp://127.0.0.1:0"]}
    async with peer("a", **settings) as a, peer("b", **settings) as b:
        await eventually(lambda: "a" in b.others and "b" in a.others, START)
        assert await b.do("ask a hello") == "a: hello"
        a.signal(signal.SIGKILL)
        await eventually(lambda: not b.others, START)
