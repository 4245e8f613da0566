"""Valid uses of `leases`. Both type checkers must accept this file."""

from typing import assert_type

from leases import (
    NO_LEASE,
    Change,
    Compare,
    CoordinationStore,
    Get,
    HeldClaim,
    Joined,
    KeyValue,
    Leader,
    LeaseHandle,
    Leases,
    Left,
    LossReason,
    Member,
    MemberInfo,
    MemoryStore,
    Put,
    Resynced,
    TransactionResult,
    Updated,
    open_leases,
    open_store,
)


def stores() -> list[CoordinationStore]:
    store = MemoryStore(seed=1)
    return [store, store.client("other")]


async def holding(leases: Leases) -> None:
    async with await leases.grant(30, label="job") as lease:
        assert_type(lease, LeaseHandle)
        assert_type(lease.reason, LossReason | None)
        assert_type(await leases.store.put("k", b"v", lease=lease.lease_id), int)
        with lease.holding():
            await lease.lost.wait()


async def calls(store: CoordinationStore) -> None:
    assert_type(await store.get("k"), KeyValue | None)
    result = await store.transact([Compare.absent("k")], [Put("k", b"v", lease=NO_LEASE)], [Get("k")])
    assert_type(result, TransactionResult)
    async with store.watch("", after=result.revision) as watch:
        assert_type((await watch.receive()).changes, tuple[Change, ...])


async def claims(leases: Leases) -> None:
    async with leases.claim("job") as held, leases.mutex("lock") as guard:
        assert_type(held, HeldClaim)
        assert_type(guard, HeldClaim)
        await leases.store.commit([held.compare(), guard.compare()], [Put("k", b"v", lease=NO_LEASE)])
    async with leases.election("office").observe() as leaders:
        async for leader in leaders:
            assert_type(leader, Leader | None)


async def people(leases: Leases) -> None:
    async with leases.join(MemberInfo("one", "h:1", {"cpu"})) as membership, leases.members() as members:
        assert_type(membership.member, Member)
        assert_type(members.get("one"), Member | None)
        async for event in members:
            assert_type(event, Joined | Left | Updated | Resynced)
    async with leases.ids("orders") as ids:
        assert_type(await ids.next(), int)
        assert_type(await ids.take(2), tuple[int, ...])


async def main() -> None:
    async with open_leases("embedded:") as leases, open_store(leases.store) as store:
        await calls(store)
