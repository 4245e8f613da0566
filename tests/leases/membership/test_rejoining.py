"""An ended membership has no effect on its successor, which has the same key if it uses the same lease."""

import pytest
import trio

from leases import CompareFailed, HoldingError, MemberInfo, MemoryStore, open_leases

pytestmark = pytest.mark.usefixtures("virtual_time")

INFO = MemberInfo("a", "here")


async def test_write_fenced_by_an_earlier_incarnation_fails():
    async with MemoryStore() as store, open_leases(store) as leases, await leases.grant(10) as lease:
        async with leases.join(INFO, lease=lease) as old:
            pass
        async with leases.join(INFO, lease=lease) as new:
            await store.commit([new.compare()], [])
            with pytest.raises(CompareFailed):
                await store.commit([old.compare()], [])


async def test_member_notices_a_replacement_of_its_record():
    async with MemoryStore() as store, open_leases(store) as leases:
        with pytest.raises(HoldingError, match="dropped out of cluster"):
            async with leases.join(INFO) as membership:
                record = await store.get(membership.member.key)
                store.faults.rate("watch", "slow", 1.0, delay=(1, 1))
                store.lose_watches()
                await store.delete(record.key)
                await store.compact(await store.put(record.key, record.value, lease=record.lease))
                await trio.sleep(10)


@pytest.mark.parametrize(("operation", "fault"), [("create", "lost_request"), ("delete", "lost_reply")])
async def test_cleanup_after_an_earlier_incarnation_keeps_the_new_record(operation, fault):
    async with MemoryStore() as store, open_leases(store) as leases, await leases.grant(10) as lease:
        store.faults.next(operation, fault)
        store.faults.next("transact", "slow", delay=0.5)  # This delays the cleanup in the background.
        async with leases.join(INFO, lease=lease):
            pass
        async with leases.join(INFO, lease=lease) as new:
            await trio.sleep(3)
            assert await store.get(new.member.key) is not None
