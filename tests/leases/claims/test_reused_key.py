"""Contenders that share a lease share a key, so only the token tells an earlier one from its successor."""

import pytest
import trio

from leases import ClaimLost, MemoryStore
from tests.leases._claimants import TTL, keys, process

pytestmark = pytest.mark.usefixtures("virtual_time")


async def recreate(store, key, lease=None):
    """Replace a key, as the next contender on its lease would, or only attach it to another lease."""
    item = await store.get(key)
    if lease is None:
        await store.delete(key)
    await store.put(key, item.value, lease=lease or item.lease)


@pytest.mark.parametrize("late", ["release", "release of a cancelled claim", "cleanup", "cleanup of a lost create"])
async def test_late_delete_of_an_earlier_claim_keeps_the_next_one(late):
    async with MemoryStore() as store, process(store) as a, await a.manager.grant(a.client, TTL) as lease:
        faults = a.client.faults
        if late == "release of a cancelled claim":
            faults.next("transact", "slow", delay=1)
            faults.next("transact", "late", delay=0.5)
        elif late == "cleanup of a lost create":
            faults.next("transact", "lost_request")
        with trio.move_on_after(0.5):
            async with a.claim(lease=lease):
                if late == "release":
                    faults.next("transact", "late", delay=0.5)
                elif late == "cleanup":
                    faults.next("transact", "lost_reply")
                    faults.next("transact", "slow", delay=0.5)
        await trio.sleep(0.1)
        async with a.claim(lease=lease) as held:
            await trio.sleep(3)
            assert await keys(store) == [held.key]


async def test_late_delete_of_an_abandoned_key_keeps_the_new_claim():
    async with MemoryStore() as store, process(store) as a, await a.manager.grant(a.client, TTL) as lease:
        async with a.claim(lease=lease):
            a.client.faults.next("transact", "lost_request", times=2)  # The release, and the first cleanup.
        await trio.sleep(0.1)
        a.client.faults.next("delete", "late", delay=2)
        async with a.claim(lease=lease) as held:
            await trio.sleep(3)
            assert await keys(store) == [held.key]


@pytest.mark.parametrize("change", ["recreated", "rebound"])
async def test_waiter_without_a_watch_does_not_acquire_a_key_that_is_no_longer_its_own(change):
    async def wait():
        with pytest.raises(ClaimLost):
            async with b.claim():
                pytest.fail("the waiter got the claim")

    async with (
        MemoryStore() as store,
        process(store) as a,
        process(store, "b") as b,
        trio.open_nursery() as nursery,
        a.claim() as held,
    ):
        nursery.start_soon(wait)
        await trio.sleep(1)
        b.client.faults.rate("watch", "slow", 1.0, delay=(100, 100))
        b.client.lose_watches()
        (key,) = set(await keys(store)) - {held.key}
        await recreate(store, key, None if change == "recreated" else (await store.grant(100)).id)


async def test_late_unseat_spares_the_next_holder_of_the_key():
    async with MemoryStore() as store, process(store) as a, process(store, "b") as b:
        lease = await a.manager.grant(a.client, TTL)
        async with trio.open_nursery() as nursery:
            async with a.claim(lease=lease) as first:
                b.client.faults.next("delete", "slow", delay=1)
                nursery.start_soon(b.claim().unseat, first.token)
                await trio.sleep(0.5)
            async with a.claim(lease=lease) as second:
                await trio.sleep(1)
                assert await keys(store) == [second.key]


async def test_holder_is_not_confused_with_a_waiter_that_reuses_its_key():
    async def hold(claim, seconds):
        async with claim:
            await trio.sleep(seconds)

    async def hold_twice(claim):
        await hold(claim, 1)
        await hold(claim, 0)

    async with MemoryStore() as store, process(store) as a, process(store, "b") as b, trio.open_nursery() as nursery:
        nursery.start_soon(hold_twice, a.claim(lease=await a.manager.grant(a.client, TTL)))
        await trio.sleep(0.1)
        nursery.start_soon(hold, b.claim(), 3)
        b.client.faults.next("get", "slow", delay=2)
        assert (await b.claim().holder()).value == b"b"
        nursery.cancel_scope.cancel()
