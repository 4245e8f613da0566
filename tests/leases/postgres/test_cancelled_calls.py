"""A cancelled call keeps its connection if its statement is short. The slow clock allows for a loaded machine."""

import pytest
import trio

from leases import NO_LEASE, Put, open_leases, open_store
from leases._sql.postgres import _pool

pytestmark = pytest.mark.system


@pytest.fixture
def logins(monkeypatch):
    """The attempts of the pool to connect."""

    async def connect(*args, **options):
        attempts.append(None)
        return await plain_connect(*args, **options)

    attempts, plain_connect = [], _pool.connect
    monkeypatch.setattr(_pool, "connect", connect)
    return attempts


async def cancel_at_first_wait(call, *args):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(call, *args)
        await trio.lowlevel.checkpoint()
        await trio.lowlevel.checkpoint()
        nursery.cancel_scope.cancel()


async def test_brief_locks_reuse_the_connections(slow_clock, postgres_url, logins):
    async with open_leases(postgres_url) as leases:
        # Fill the pool first. On a loaded machine, a lock often ends before a login that it has caused, and cancels it.
        async with trio.open_nursery() as nursery:
            for _ in range(8):
                nursery.start_soon(leases.store.get, "balance")
        before = len(logins)
        for number in range(100):
            async with leases.claim(f"account {number}") as held:
                await leases.store.commit([held.compare()], [Put("balance", b"42", lease=NO_LEASE)])
        assert len(logins) - before <= 2


async def test_the_call_after_a_cancelled_one_gets_its_own_reply(slow_clock, postgres_url, logins):
    async with open_store(postgres_url) as store:
        for number in range(20):
            await store.put(f"key {number}", b"%d" % number, lease=NO_LEASE)
        before = len(logins)
        for number in range(1, 20):  # The first one is cancelled while it prepares its statement.
            await cancel_at_first_wait(store.get, f"key {number - 1}")
            assert (await store.get(f"key {number}")).value == b"%d" % number
        assert len(logins) - before <= 1  # The store's maintenance may need a second one.
