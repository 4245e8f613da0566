"""Joining, updating, leaving and rejoining a cluster."""

import logging
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
import trio
import trio.testing

from leases import (
    ArgumentRefused,
    CompareFailed,
    HoldingError,
    HubSettings,
    Joined,
    KeyExists,
    LeaseContractViolation,
    LeaseLost,
    LeaseManager,
    Left,
    MemberInfo,
    Members,
    Membership,
    MemoryClient,
    OutcomeUnknown,
    RecordDamaged,
    Resynced,
    StoreUnavailable,
    Updated,
    ValueTooLarge,
    WatchHub,
    join,
    members,
)
from leases._membership._member import member_key
from leases.memory import MemoryStore
from tests.leases._simulated_processes import running

pytestmark = pytest.mark.usefixtures("virtual_time")


def reason_in(error):
    """Return the reason that the message of a lost membership gives."""
    reasons = {
        "lease was lost or released.": "lease",
        "record was deleted.": "deleted",
        "record was replaced.": "replaced",
    }
    return reasons[str(error).partition(" because its ")[2]]


class Process:
    """A simulated member process. `kill` stops it without leaving the cluster."""

    def __init__(self, store: MemoryStore, client: MemoryClient, manager: LeaseManager, hub: WatchHub) -> None:
        self.store = store
        self.client = client
        self.manager = manager
        self.hub = hub

    @asynccontextmanager
    async def join(self, name: str = "a", *, address: str = "here", ttl: int | None = 10) -> AsyncGenerator[Membership]:
        info = MemberInfo(name, address)
        async with join(self.client, self.manager, self.hub, "main", info, ttl=ttl) as membership:
            yield membership


@asynccontextmanager
async def processes(
    number: int, settings: HubSettings | None = None, store: MemoryStore | None = None
) -> AsyncGenerator[list[Process]]:
    """Run several simulated processes on one store."""
    store = store or MemoryStore(seed=1)
    group: list[Process] = []
    for place in range(number):
        client = store.client(f"process {place}")
        group.append(Process(store, client, LeaseManager(seed=place), WatchHub(client, settings=settings, seed=place)))
    async with running(*(each.manager.run for each in group), *(each.hub.run for each in group)):
        yield group


async def keys(store: MemoryStore) -> list[str]:
    return [item.key for item in (await store.range("members/")).items]


async def event(seen: Members) -> tuple[str, str, int]:
    found = await anext(seen)
    assert not isinstance(found, Resynced)
    return type(found).__name__, found.member.name, found.member.incarnation


# -- joining and leaving


async def test_a_member_is_seen_while_its_block_runs() -> None:
    async with processes(2) as (one, two), members(two.hub, "main") as seen:
        assert len(seen) == 0
        info = MemberInfo("a", "wss://a", frozenset({"tubes"}), {"zone": "b"})
        async with join(one.client, one.manager, one.hub, "main", info, ttl=10) as membership:
            joined = await anext(seen)
            assert joined == Joined(membership.member)
            assert seen["a"] == membership.member
            assert (seen["a"].info, seen["a"].cluster, seen["a"].lease) == (info, "main", membership.lease.lease_id)
            item = await one.store.get(membership.member.key)
            assert item is not None
            assert (item.lease, item.create_revision) == (membership.lease.lease_id, membership.incarnation)
            assert (await one.store.transact((membership.compare(),), ())).succeeded
            membership.check()
            assert repr(seen) == "<Members of 'main': a>"
        assert await event(seen) == ("Left", "a", membership.incarnation)
        assert dict(seen) == {}
        assert await keys(one.store) == []
        assert one.manager.snapshot().leases == ()
        assert repr(membership) == f"<Membership of 'a' in 'main', incarnation {membership.incarnation}: ended>"


async def test_members_of_other_clusters_are_not_seen() -> None:
    async with (
        processes(1) as (one,),
        members(one.hub, "mai") as other,
        members(one.hub, "main") as seen,
        one.join(),
    ):
        await seen.until(len)
        assert len(other) == 0


async def test_members_can_share_a_supplied_lease() -> None:
    async with processes(1) as (one,), members(one.hub, "main") as seen:
        async with await one.manager.grant(one.client, 10, label="mine") as lease:
            infos = [MemberInfo(name, "x") for name in ("a", "b")]
            async with (
                join(one.client, one.manager, one.hub, "main", infos[0], lease=lease) as first,
                join(one.client, one.manager, one.hub, "main", infos[1], lease=lease),
            ):
                await seen.until(lambda seen: set(seen) == {"a", "b"})
                assert first.lease is lease
                with pytest.raises(KeyExists):
                    async with join(one.client, one.manager, one.hub, "main", infos[0], lease=lease):
                        pytest.fail("that member is there")
                assert len(await keys(one.store)) == 2  # and stays
            lease.check()  # the caller still owns the lease
        assert await keys(one.store) == []


@pytest.mark.parametrize("outcome", [ZeroDivisionError, KeyboardInterrupt])
async def test_record_is_deleted_on_every_kind_of_exit(outcome: type[BaseException]) -> None:
    async with processes(1) as (one,):
        with pytest.raises(outcome):
            async with one.join():
                raise outcome
        assert await keys(one.store) == []
        with trio.move_on_after(5):
            async with one.join():
                await trio.sleep_forever()
        assert await keys(one.store) == []


async def test_undeletable_record_expires(caplog: pytest.LogCaptureFixture) -> None:
    async with processes(2) as (one, two), members(two.hub, "main") as seen:
        async with one.join(ttl=10) as membership:
            await seen.until(len)
            one.client.partition()
        left = trio.current_time()
        (record,) = [record for record in caplog.records if record.name == "tenure.leases.membership"]
        assert record.levelno == logging.WARNING
        assert membership.member.key in record.getMessage()
        assert record.__dict__["key"] == membership.member.key
        await seen.until(lambda seen: not seen)
        assert left + 5 <= trio.current_time() <= left + 10


async def test_leaving_a_hung_store_times_out() -> None:
    async with processes(1) as (one,):
        async with one.join():
            one.client.faults.next("delete", "slow", delay=1000.0)
            left = trio.current_time()
        assert trio.current_time() == pytest.approx(left + 2.0)


# -- incarnations


async def test_a_restarted_process_joins_beside_the_record_of_its_dead_predecessor() -> None:
    async with processes(2) as (two, watching), members(watching.hub, "main") as seen:
        async with processes(1, store=two.store) as (one,):
            with pytest.raises(Died):
                async with one.join(address="old") as old:
                    assert await event(seen) == ("Joined", "a", old.incarnation)
                    one.client.partition()  # its record remains until the TTL expires
                    raise Died
        async with two.join(address="new") as new:
            assert new.incarnation > old.incarnation
            assert await event(seen) == ("Left", "a", old.incarnation)
            assert await event(seen) == ("Joined", "a", new.incarnation)
            assert seen["a"].address == "new"
            assert len(await keys(two.store)) == 2
            await trio.sleep(30)
            assert len(await keys(two.store)) == 1
            with trio.move_on_after(60) as scope:
                await anext(seen)
            assert scope.cancelled_caught  # no further events for the predecessor


class Died(Exception):
    pass


# -- loss


async def test_partitioned_member_detects_the_loss_before_its_peers() -> None:
    async with processes(2) as (one, two), members(two.hub, "main") as seen:
        gone: list[float] = []

        async def watch() -> None:
            await seen.until(lambda seen: "a" in seen)
            await seen.until(lambda seen: "a" not in seen)
            gone.append(trio.current_time())

        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch)
            with pytest.raises(HoldingError, match="dropped out of cluster") as caught:
                async with one.join(ttl=10) as membership:
                    await trio.sleep(20)
                    one.client.partition(patience=1000)
                    await trio.sleep_forever()
            knew = trio.current_time()
        assert knew == pytest.approx(membership.lease.deadline, abs=0.1)  # without trying to delete the lost record
        assert membership.reason == "lease"

        assert str(caught.value) == (
            f"Member 'a' (incarnation {membership.incarnation}) dropped out of cluster 'main' "
            "because its lease was lost or released."
        )
        assert isinstance(caught.value.__cause__, LeaseLost)
        assert knew < gone[0] <= knew + 5
        with pytest.raises(HoldingError, match="dropped out of cluster"):
            membership.check()
        with pytest.raises(HoldingError, match="dropped out of cluster"):
            await membership.update(address="elsewhere")


@pytest.mark.parametrize("how", ["deleted", "replaced", "revoked", "emptied"])
async def test_deleted_record_raises_membership_lost(how: str) -> None:
    async with processes(1) as (one,):
        ended: list[str] = []
        with pytest.raises(HoldingError, match="dropped out of cluster") as caught:
            async with one.join() as membership:
                key = membership.member.key
                if how == "revoked":
                    await one.store.revoke(membership.lease.lease_id)
                elif how == "emptied":
                    one.store.restart(empty=True)
                else:
                    one.client.lose_watches()
                    await one.store.delete(key)
                    if how == "replaced":
                        await one.store.create(key, b"somebody", lease=0)
                try:
                    await trio.sleep_forever()
                finally:
                    ended.append("cleaned up")
        assert reason_in(caught.value) in ({"replaced": {"replaced", "deleted"}}.get(how) or {"deleted", "lease"})
        assert ended == ["cleaned up"]
        if how == "replaced":
            assert await keys(one.store) == [key]  # another owner's key is not deleted


async def test_deletion_before_the_watch_opens_is_detected() -> None:
    async with processes(1) as (one,), trio.open_nursery() as nursery:
        one.client.faults.next("range", "slow", delay=2.0)  # delays the hub's initial listing

        async def delete() -> None:
            await trio.sleep(1)
            await one.store.delete_prefix("members/")

        nursery.start_soon(delete)
        with pytest.raises(HoldingError, match="dropped out of cluster") as caught:
            async with one.join():
                await trio.sleep(100)
        assert reason_in(caught.value) == "deleted"
        assert trio.current_time() < 3


async def test_leaving_deletes_its_own_record_only() -> None:
    async with processes(1) as (one,):
        async with one.join() as membership:
            one.client.faults.next("watch", "slow", delay=4.0)
            one.client.lose_watches()  # keeps the hub's view stale
            await one.store.delete(membership.member.key)
            await one.store.create(membership.member.key, b"somebody's", lease=0)
        assert await keys(one.store) == [membership.member.key]


async def test_body_exception_propagates_unchanged() -> None:
    async with processes(1) as (one,):
        with pytest.raises(Died):
            async with one.join() as membership:
                await one.store.delete(membership.member.key)
                try:
                    await trio.sleep_forever()
                finally:
                    raise Died


async def test_normal_exit_after_a_loss_raises() -> None:
    async with processes(1) as (one,):
        with pytest.raises(HoldingError, match="dropped out of cluster"):
            async with one.join() as membership:
                await one.store.delete(membership.member.key)
                with trio.CancelScope(shield=True):
                    await trio.sleep(1)
        with pytest.raises(HoldingError, match="dropped out of cluster") as caught:
            async with one.join() as membership:
                membership.lease.release()
        assert reason_in(caught.value) == "lease"


# -- metadata updates


async def test_update_emits_an_updated_event() -> None:
    async with processes(2) as (one, two), members(two.hub, "main") as seen, one.join() as membership:
        before = await anext(seen)
        assert isinstance(before, Joined)
        told = await membership.update(capabilities={"gpu"}, metadata={"load": "1"})
        assert told == membership.member
        assert await anext(seen) == Updated(told, before.member)
        assert told.info == MemberInfo("a", "here", frozenset({"gpu"}), {"load": "1"})
        assert told.incarnation == before.member.incarnation
        assert (await membership.update(address="there")).capabilities == {"gpu"}
        item = await one.store.get(told.key)
        assert item is not None
        assert item.lease == membership.lease.lease_id
        with pytest.raises(ValueTooLarge):
            await membership.update(metadata={"x": "y" * 20_000})
        with pytest.raises(ArgumentRefused):
            await membership.update(address="")
        membership.check()


@pytest.mark.parametrize("fault", ["lost_reply", "lost_request", "late"])
async def test_update_resolves_a_lost_reply(fault: str) -> None:
    async with processes(1) as (one,), one.join() as membership:
        one.client.faults.next("commit", fault, delay=0.5)  # type: ignore[arg-type]
        told = await membership.update(address="there")
        item = await one.store.get(told.key)
        assert item is not None
        assert item.mod_revision == told.revision
        assert b"there" in item.value
        assert (await membership.update(address="back")).address == "back"


async def test_update_overwrites_a_canceled_update() -> None:
    async with processes(1) as (one,), one.join() as membership:
        for fault in ("lost_reply", "late", "slow", "lost_request"):
            one.client.faults.next("commit", fault, delay=3.0)
            with trio.move_on_after(1) as scope:
                await membership.update(address=f"{fault} 1")
            if fault != "late":
                assert scope.cancelled_caught
            await trio.sleep(5)
            assert (await membership.update(address=f"{fault} 2")).address == f"{fault} 2"


async def test_persistently_unanswered_update_raises_outcome_unknown() -> None:
    async with processes(1) as (one,), one.join() as membership:
        one.client.faults.next("commit", "lost_request", times=4)
        with pytest.raises(OutcomeUnknown):
            await membership.update(address="there")
        one.client.faults.next("commit", "error")
        with pytest.raises(StoreUnavailable):
            await membership.update(address="there")
        assert (await membership.update(address="there")).address == "there"


async def test_foreign_write_is_reported_before_being_overwritten() -> None:
    async with processes(1) as (one,), one.join() as membership:
        await one.store.put(membership.member.key, b"an operator's", lease=membership.lease.lease_id)
        with pytest.raises(CompareFailed):
            await membership.update(address="there")
        assert (await membership.update(address="there")).address == "there"


@pytest.mark.parametrize("how", ["deleted", "replaced"])
async def test_an_update_finds_the_record_gone_before_the_hub_does(how: str) -> None:
    async with processes(1) as (one,):
        with pytest.raises(HoldingError, match="dropped out of cluster"):
            async with one.join() as membership:
                one.client.faults.next("watch", "slow", delay=4.0)
                one.client.lose_watches()
                await one.store.delete(membership.member.key)
                if how == "replaced":
                    await one.store.create(membership.member.key, b"", lease=0)
                membership.check()
                with pytest.raises(HoldingError, match="dropped out of cluster") as caught:
                    await membership.update(address="back")
                assert reason_in(caught.value) == how
                assert trio.current_time() < 1
        assert len(await keys(one.store)) == (how == "replaced")


async def test_concurrent_updates_are_serialized() -> None:
    async with processes(1) as (one,), one.join() as membership:
        async with trio.open_nursery() as nursery:
            for number in range(8):

                async def update(number: int = number) -> None:
                    await membership.update(metadata={"n": str(number)})

                nursery.start_soon(update)
        item = await one.store.get(membership.member.key)
        assert item is not None
        assert item.version == 9
        assert item.mod_revision == membership.member.revision


# -- joining under faults


@pytest.mark.parametrize("fault", ["lost_reply", "lost_request", "late"])
async def test_join_resolves_a_lost_reply(fault: str) -> None:
    async with processes(1) as (one,), members(one.hub, "main") as seen:
        one.client.faults.next("create", fault, delay=0.05)  # type: ignore[arg-type]
        async with one.join() as membership:
            await seen.until(lambda seen: "a" in seen)
            assert seen["a"] == membership.member
        assert await keys(one.store) == []


async def test_unresolved_join_is_rolled_back() -> None:
    async with processes(1) as (one,):
        one.client.faults.next("create", "lost_request", times=3)
        one.client.faults.next("create", "lost_reply")
        with pytest.raises(OutcomeUnknown):
            async with one.join():
                pytest.fail("it is not known to be there")
        assert await keys(one.store) == []
        assert one.manager.snapshot().leases == ()


@pytest.mark.parametrize("operation", ["grant", "create"])
async def test_a_cancelled_join_leaves_no_record_and_no_lease_that_is_kept(operation: str) -> None:
    async with processes(1) as (one,):
        one.client.faults.next(operation, "lost_reply", delay=5.0)  # type: ignore[arg-type]
        with trio.move_on_after(1) as scope:
            async with one.join():
                pytest.fail("it takes longer")
        assert scope.cancelled_caught
        assert await keys(one.store) == []
        assert one.manager.snapshot().leases == ()
        assert one.hub.snapshot().prefixes == ()
        await trio.sleep(20)
        assert one.store.state().leases == ()


async def test_a_store_that_is_down_refuses_a_join_at_once() -> None:
    async with processes(1) as (one,):
        one.store.stop()
        with pytest.raises(StoreUnavailable):
            async with one.join():
                pytest.fail("there is no store")


async def test_invalid_join_makes_no_call() -> None:
    async with processes(1) as (one,):
        info = MemberInfo("a", "x")
        lease = await one.manager.grant(one.client, 10)
        with pytest.raises(ArgumentRefused):
            async with join(one.client, one.manager, one.hub, "a/b", info):
                pytest.fail("no cluster has a slash")
        with pytest.raises(ArgumentRefused):
            async with join(one.client, one.manager, one.hub, "main", info, lease=lease, ttl=10):
                pytest.fail("the lease has a TTL")
        with pytest.raises(ArgumentRefused):
            async with join(MemoryStore(), one.manager, one.hub, "main", info, lease=lease):
                pytest.fail("it is a lease of another store")
        with pytest.raises(LeaseContractViolation, match="Invalid TTL"):
            async with join(one.client, one.manager, one.hub, "main", info, ttl=0):
                pytest.fail("it is no TTL")
        large = MemberInfo("a", "x", metadata={"x": "y" * 20_000})
        with pytest.raises(ValueTooLarge):
            async with join(one.client, one.manager, one.hub, "main", large):
                pytest.fail("it is too large")
        assert one.store.state().leases == (lease.lease_id,)
        with pytest.raises(ArgumentRefused):
            async with members(one.hub, ""):
                pytest.fail("it is no cluster")


# -- observing members


async def test_corrupt_record_is_listed_as_unreadable() -> None:
    async with processes(1) as (one,), one.join():
        key = member_key("main", "b", 5)
        await one.store.put(key, b"?", lease=0)
        async with members(one.hub, "main") as seen:
            assert set(seen) == {"a"}
            assert isinstance(seen.unreadable[key], RecordDamaged)
            await one.store.delete(key)
            await seen.until(lambda seen: not seen.unreadable)
            await one.store.put(key, b'{"format":2}', lease=0)
            await seen.until(lambda seen: key in seen.unreadable)
            assert set(seen) == {"a"}


async def test_corrupt_record_warnings_are_rate_limited(caplog: pytest.LogCaptureFixture) -> None:
    async with processes(1) as (one,), members(one.hub, "main") as seen:
        for number in range(20):
            await one.store.put(member_key("main", f"m{number}", 5), b"?", lease=0)
        await seen.until(lambda seen: len(seen.unreadable) == 20)
    (record,) = caplog.records
    assert "Ignoring an unreadable member record" in record.getMessage()
    assert member_key("main", "m0", 5) in record.getMessage()


async def test_slow_reader_gets_one_resynced_event() -> None:
    async with processes(2, HubSettings(queue=3)) as (one, two), members(two.hub, "main") as seen:
        for _ in range(4):
            async with one.join():
                pass
        async with one.join() as membership:
            await seen.until(lambda seen: seen.get("a") == membership.member)
            mark = await anext(seen)
            assert isinstance(mark, Resynced)
            assert mark.revision == seen.revision
        assert await event(seen) == ("Left", "a", membership.incarnation)


async def test_store_reset_replaces_all_members() -> None:
    async with processes(2) as (one, two), members(two.hub, "main") as seen:
        with pytest.raises(HoldingError, match="dropped out of cluster"):
            async with one.join() as membership:
                assert await event(seen) == ("Joined", "a", membership.incarnation)
                one.store.restart(empty=True)
                await trio.sleep_forever()
        assert await event(seen) == ("Left", "a", membership.incarnation)
        mark = await anext(seen)
        assert isinstance(mark, Resynced)
        assert mark.anew
        async with one.join() as again:
            assert await event(seen) == ("Joined", "a", again.incarnation)


async def test_member_view_reports_staleness() -> None:
    async with processes(1) as (one,), members(one.hub, "main") as seen:
        assert seen.synced
        assert seen.stale_since is None
        one.client.partition(lasting=20)
        await trio.sleep(10)
        assert not seen.synced
        assert seen.stale_since is not None
        await trio.sleep(15)
        assert seen.synced


async def test_view_is_closed_after_its_block() -> None:
    async with processes(1) as (one,):
        async with members(one.hub, "main") as seen:
            pass
        with pytest.raises(LeaseContractViolation, match="outside its `async with` block"):
            await anext(seen)
        with pytest.raises(LeaseContractViolation, match="outside its `async with` block"):
            await seen.until(lambda _: True)
        assert one.hub.snapshot().prefixes == ()


async def test_members_converge_under_churn() -> None:
    async with processes(5) as group, AsyncExitStack() as stack:
        views = [await stack.enter_async_context(members(each.hub, "main")) for each in group]

        async def live(number: int) -> None:
            for life in range(6):
                group[number].client.faults.rate("any", "lost_watch", 0.2)
                async with group[number].join(f"m{number}", address=str(life)) as membership:
                    await trio.sleep(number + 0.5)
                    await membership.update(metadata={"life": str(life)})
                    await trio.sleep(number * 3 + 0.5)
                await trio.sleep(2)

        async with trio.open_nursery() as nursery:
            for number in range(5):
                nursery.start_soon(live, number)
        await trio.sleep(10)
        for seen in views:
            assert dict(seen) == {}
            there: dict[str, int] = {}
            past: dict[str, list[int]] = {}
            with trio.move_on_after(1):
                async for found in seen:
                    assert not isinstance(found, Resynced)
                    if isinstance(found, Joined):
                        assert found.member.name not in there
                        there[found.member.name] = found.member.incarnation
                        past.setdefault(found.member.name, []).append(found.member.incarnation)
                    elif isinstance(found, Left):
                        assert there.pop(found.member.name) == found.member.incarnation
            assert there == {}
            assert {name: len(lives) for name, lives in past.items()} == {f"m{n}": 6 for n in range(5)}
            assert all(lives == sorted(lives) for lives in past.values())


@pytest.mark.parametrize("address", ["here", "there"])
async def test_a_second_join_under_one_lease_leaves_the_first_alone(address: str) -> None:
    async with processes(1) as (process,):
        lease = await process.manager.grant(process.client, 10)
        parts = process.client, process.manager, process.hub, "main"
        async with join(*parts, MemberInfo("a", "here"), lease=lease) as first:
            process.client.faults.next("create", "lost_request")
            with pytest.raises(KeyExists):
                async with join(*parts, MemberInfo("a", address), lease=lease):
                    raise AssertionError
            await trio.sleep(1)
            first.check()
