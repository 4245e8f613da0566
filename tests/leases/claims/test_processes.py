"""Claim failover between real processes on etcd."""

import signal
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio

from actors.testing import eventually
from leases import CoordinationStore, LeaseNotFound, StoreLimits
from tests._subprocess import Child
from tests.leases._etcd import EtcdServer

from ._claim_child import OFFSET

pytest.importorskip("leases.etcd")

TTL = 2
START = 20.0
"""Process startup timeout in seconds, allowing for a loaded machine."""


class Contender(Child):
    """A subprocess that contends for a claim."""

    def __init__(self, url: str) -> None:
        super().__init__("-m", "tests.leases.claims._claim_child", url, "orders", str(TTL))

    def heard(self, key: str) -> Any:
        """Return the first matching event, or None."""
        return next((line[key] for line in self.events() if key in line), None)

    def outcome(self, order: str) -> str | None:
        """Return the outcome of the last matching command."""
        return next((line["outcome"] for line in reversed(self.events()) if line.get("order") == order), None)

    async def token(self, within: float = START) -> int:
        """Wait until it holds the claim."""
        token: int = await eventually(lambda: self.heard("token"), within)
        return token

    async def done(self, order: str) -> str:
        """Send a command and wait for its outcome."""
        seen = len(self.events())
        self.send(order)
        await eventually(lambda: any(line.get("order") == order for line in self.events()[seen:]), within=10)
        outcome = self.outcome(order)
        assert outcome is not None
        return outcome


@asynccontextmanager
async def two(server: EtcdServer, name: str) -> AsyncGenerator[tuple[CoordinationStore, Contender, Contender]]:
    """A store, a process that holds the claim, and one that waits for it."""
    from leases import EtcdStore

    url = server.url(name)
    async with EtcdStore(url, limits=StoreLimits(min_ttl=2)) as store:
        with Contender(url) as first:
            await first.token()
            with Contender(url) as second:
                await eventually(lambda: second.heard("waits"), within=START)
                await eventually(lambda: queue(store, 2), within=START)
                yield store, first, second


async def queue(store: CoordinationStore, length: int) -> bool:
    return await store.count("claims/orders/") == length


async def stored(store: CoordinationStore) -> bytes | None:
    item = await store.get(OFFSET)
    return None if item is None else item.value


@pytest.mark.row("channels:A95")
async def test_paused_holder_is_fenced(etcd_default: EtcdServer) -> None:
    async with two(etcd_default, "claim-stopped") as (store, first, second):
        await trio.sleep(3 * TTL)  # the duration in the conformance requirement
        assert second.heard("token") is None
        assert await first.done("check") == "done"
        assert await first.done("write first") == "done"

        first.signal(signal.SIGSTOP)
        assert await second.token(within=10 * TTL) > await first.token()
        assert await second.done("write second") == "done"
        first.send("check")  # the first command it reads after resuming
        first.send("write late")
        first.signal(signal.SIGCONT)
        await eventually(lambda: first.outcome("write late"))
        assert first.outcome("check") == "ClaimLost"
        assert first.outcome("write late") == "CompareFailed"
        assert await eventually(lambda: first.heard("error")) == "ClaimLost"
        assert first.heard("reason") == "lease"
        assert await second.done("check") == "done"
        assert await stored(store) == b"second"


async def test_killed_holder_fails_over_after_the_ttl(etcd_default: EtcdServer) -> None:
    async with two(etcd_default, "claim-killed") as (store, first, second):
        key = first.heard("key")
        first.signal(signal.SIGKILL)
        token = await second.token(within=10 * TTL)
        assert token > await first.token()
        assert await store.get(key) is None
        assert await second.done("write second") == "done"


async def test_clean_exit_hands_over_immediately(etcd_default: EtcdServer) -> None:
    async with two(etcd_default, "claim-left") as (store, first, second):
        lease = {item.key: item.lease for item in (await store.range("claims/")).items}[first.heard("key")]
        assert await first.done("leave") == "done"
        await second.token(within=TTL / 2)
        assert await eventually(lambda: first.heard("left"), within=START) == await first.token()
        assert await first.done("check") == "HoldingError"  # released, and not ClaimLost
        assert await first.done("write late") == "CompareFailed"
        with pytest.raises(LeaseNotFound):
            await store.time_to_live(lease)


async def test_unseat_notifies_the_holder_and_hands_over(etcd_default: EtcdServer) -> None:
    async with two(etcd_default, "claim-unseated") as (store, first, second):
        token = await first.token()
        items = (await store.range("claims/orders/")).items
        assert token == min(item.create_revision for item in items)
        assert await store.delete(first.heard("key"), created_at=token)
        assert await second.token(within=TTL) > token
        assert await eventually(lambda: first.heard("reason")) == "unseated"
        assert await first.done("write late") == "CompareFailed"
        assert await second.done("write second") == "done"
