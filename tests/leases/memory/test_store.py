"""The embedded store on the Trio clock: expiry, watches, cancellation, clients and restarts."""

from collections.abc import Awaitable, Callable
from functools import partial

import pytest
import trio
import trio.testing
from trio.testing import MockClock

from leases import (
    NO_LEASE,
    ArgumentRefused,
    Batch,
    Changed,
    Compacted,
    Compare,
    CompareFailed,
    Delete,
    KeyExists,
    LeaseNotFound,
    MemoryClient,
    Put,
    Removed,
    RevisionNotReached,
    StoreClosed,
    StoreLimits,
    StoreUnavailable,
    WatchLost,
)
from leases.memory import MemoryStore, Retention
from leases.memory._watch import MemoryWatch

CALLS: dict[str, Callable[[MemoryClient], Awaitable[object]]] = {
    "status": lambda store: store.status(),
    "get": lambda store: store.get("key"),
    "range": lambda store: store.range("k"),
    "count": lambda store: store.count("k"),
    "put": lambda store: store.put("key", b"new", lease=NO_LEASE),
    "create": lambda store: store.create("new", b"", lease=NO_LEASE),
    "delete": lambda store: store.delete("key"),
    "delete_prefix": lambda store: store.delete_prefix("k"),
    "transact": lambda store: store.transact([Compare.present("key")], [Delete("key")]),
    "commit": lambda store: store.commit([Compare.present("key")], [Put("key", b"", lease=NO_LEASE)]),
    "compact": lambda store: store.compact(2),
    "grant": lambda store: store.grant(5),
    "keep_alive": lambda store: store.keep_alive([7]),
    "time_to_live": lambda store: store.time_to_live(7),
    "revoke": lambda store: store.revoke(7),
}
call = pytest.mark.parametrize("call", [pytest.param(call, id=name) for name, call in CALLS.items()])


async def filled(store: MemoryStore) -> None:
    """Create a permanent key and a key under a 10 s lease, then let 4 s pass."""
    await store.put("key", b"old", lease=NO_LEASE)
    await store.grant(10, lease_id=7)
    await store.put("leased", b"", lease=7)
    await trio.sleep(4)


async def everything(store: MemoryStore) -> tuple[object, ...]:
    """Return all state that a write could change."""
    return store.state(), await store.range(""), await store.time_to_live(7, keys=True)


async def next_changes(watch: MemoryWatch) -> tuple[object, float]:
    batch = await watch.receive()
    return batch.changes, trio.current_time()


# -- leases and time


@pytest.mark.row("channels:A84")
async def test_expiry_deletes_attached_keys(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    a, b = (await store.grant(5)).id, (await store.grant(20)).id
    await store.put("bound", b"", lease=a)
    await store.put("bound/too", b"", lease=a)
    await store.put("rebound", b"1", lease=a)
    await store.put("rebound", b"2", lease=b)
    await store.put("unbound", b"1", lease=a)
    await store.put("unbound", b"2", lease=NO_LEASE)
    await store.put("again", b"", lease=a)
    await store.delete("again")
    await store.put("again", b"", lease=b)
    revision = (await store.status()).revision
    assert (await store.time_to_live(a, keys=True)).keys == ("bound", "bound/too")

    async with store.watch("", after=revision) as watch:
        assert await watch.receive() == Batch(
            (Removed("bound", revision + 1), Removed("bound/too", revision + 1)), revision + 1
        )
        assert [item.key for item in (await store.range("")).items] == ["again", "rebound", "unbound"]
        assert (await store.time_to_live(b, keys=True)).keys == ("again", "rebound")
        assert await watch.receive() == Batch(
            (Removed("again", revision + 2), Removed("rebound", revision + 2)), revision + 2
        )
    assert [item.key for item in (await store.range("")).items] == ["unbound"]


@pytest.mark.parametrize("moment", [4.999, 5.0])
async def test_a_lease_ends_exactly_when_its_ttl_is_over(autojump_clock: MockClock, moment: float) -> None:
    store = MemoryStore()
    await store.grant(5, lease_id=7)
    await store.put("key", b"", lease=7)
    await trio.sleep(moment)
    alive = moment < 5
    assert (await store.get("key") is not None) is alive
    assert await store.keep_alive([7, 8]) == {7: 5.0 if alive else 0.0, 8: 0.0}
    if alive:
        await trio.sleep(4.999)
        info = await store.time_to_live(7, keys=True)
        assert (info.ttl, info.keys) == (5, ("key",))
        assert info.remaining == pytest.approx(0.001)
    else:
        for refused in (store.time_to_live(7), store.revoke(7), store.put("key", b"", lease=7)):
            with pytest.raises(LeaseNotFound):
                await refused


async def test_watch_wakes_for_an_earlier_expiry(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    async with store.watch("short", after=1) as watch, trio.open_nursery() as nursery:
        await store.grant(100, lease_id=1)
        nursery.start_soon(watch.receive)
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    async with store.watch("short", after=1) as watch, trio.open_nursery() as nursery:

        @nursery.start_soon
        async def _() -> None:
            await trio.sleep(10)
            await store.grant(3, lease_id=2)
            await store.put("short", b"", lease=2)

        changes, _ = await next_changes(watch)
        assert isinstance(changes, tuple)
        assert isinstance(changes[0], Changed)
        assert await next_changes(watch) == ((Removed("short", 3),), 13.0)


async def test_renewal_postpones_the_watch_wakeup(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    await store.grant(3, lease_id=7)
    await store.put("key", b"", lease=7)
    async with store.watch("", after=2) as watch, trio.open_nursery() as nursery:

        @nursery.start_soon
        async def _() -> None:
            for _ in range(5):
                await trio.sleep(2)
                await store.keep_alive([7])

        assert await next_changes(watch) == ((Removed("key", 3),), 13.0)


# -- watches


async def test_a_cancelled_receive_loses_nothing(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    async with store.watch("key", after=1) as watch:
        for value in (b"1", b"2", b"3"):
            with trio.move_on_after(1) as scope:
                await watch.receive()
            assert scope.cancelled_caught
            at = await store.put("key", value, lease=NO_LEASE)
            with trio.CancelScope() as scope:
                scope.cancel()
                await watch.receive()
            assert scope.cancelled_caught
            assert (await watch.receive()).revision == at


async def test_watches_see_their_prefix_and_end_with_their_block(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    client = store.client("other")
    async with store.watch("a/", after=1) as watch:
        assert store.state().watches == 1
        await client.put("b", b"", lease=NO_LEASE)
        await client.put("a", b"", lease=NO_LEASE)
        await client.transact([], [Put("a/1", b"", lease=NO_LEASE), Put("c", b"", lease=NO_LEASE)])
        batch = await watch.receive()
    assert [change.key for change in batch.changes] == ["a/1"]
    assert batch.revision == 4
    assert store.state().watches == 0
    with pytest.raises(WatchLost):
        await watch.receive()
    with pytest.raises(ArgumentRefused):
        await watch.__aenter__()
    assert store.state().watches == 0
    with pytest.raises(WatchLost):
        await store.watch("a", after=1).receive()


async def test_one_task_at_a_time_receives_from_a_watch(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    async with store.watch("", after=1) as watch, trio.open_nursery() as nursery:
        nursery.start_soon(watch.receive)
        await trio.testing.wait_all_tasks_blocked()
        with pytest.raises(trio.BusyResourceError):
            await watch.receive()
        await store.put("key", b"", lease=NO_LEASE)


async def test_lagging_watch_raises_compacted(autojump_clock: MockClock) -> None:
    store = MemoryStore(retention=Retention(revisions=5))
    async with store.watch("", after=1) as watch:
        for _ in range(20):
            await store.put("key", b"", lease=NO_LEASE)
        with pytest.raises(Compacted):
            await watch.receive()
    with pytest.raises(Compacted):
        async with store.watch("", after=1):
            pass
    assert store.state().watches == 0


# -- cancellation and closing


@call
async def test_a_call_that_is_cancelled_at_its_checkpoint_has_no_effect(
    autojump_clock: MockClock,
    call: Callable[[MemoryClient], Awaitable[object]],
) -> None:
    store = MemoryStore()
    await filled(store)
    before = await everything(store)
    with trio.CancelScope() as scope:
        scope.cancel()
        await call(store)
    assert scope.cancelled_caught
    assert await everything(store) == before
    with trio.testing.assert_checkpoints():
        await call(store)


async def test_a_watch_that_is_cancelled_at_entry_is_not_open(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    with trio.CancelScope() as scope:
        scope.cancel()
        async with store.watch("", after=1):
            pytest.fail("it was entered")
    assert store.state().watches == 0


@call
async def test_closing_a_client_does_not_affect_others(
    autojump_clock: MockClock,
    call: Callable[[MemoryClient], Awaitable[object]],
) -> None:
    store = MemoryStore()
    await filled(store)
    client = store.client("closing")
    await client.aclose()
    await client.aclose()
    before = await everything(store)
    with pytest.raises(StoreClosed, match=r"closing"):
        await call(client)
    assert await everything(store) == before
    async with client:
        await call(client)
    with pytest.raises(StoreClosed):
        await call(client)
    await store.status()


async def test_closing_ends_the_watches_also_those_that_wait(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    client = store.client("closing")
    async with client.watch("", after=1) as watch, store.watch("", after=1) as other, trio.open_nursery() as nursery:

        @nursery.start_soon
        async def _() -> None:
            with pytest.raises(StoreClosed):
                await watch.receive()

        await trio.testing.wait_all_tasks_blocked()
        await client.aclose()
        await store.put("key", b"", lease=NO_LEASE)
        await other.receive()


# -- network partitions


async def test_clients_are_several_processes_on_one_store(autojump_clock: MockClock) -> None:
    limits = StoreLimits(min_ttl=2, max_value=10)
    store = MemoryStore(limits=limits)
    one, two = store.client("one"), store.client("two")
    assert {store.uid, one.uid, two.uid} == {store.uid}
    assert MemoryStore().uid != store.uid
    assert (one.limits, one.name) == (limits, "one")
    at = await one.put("key", b"", lease=NO_LEASE)
    item = await two.get("key")
    assert item is not None
    assert item.mod_revision == at


async def test_partition_blocks_calls_and_leases_still_expire(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    client, other = store.client("far"), store.client("near")
    await store.grant(5, lease_id=7)
    await store.put("leased", b"", lease=7)
    async with client.watch("", after=2) as lost, other.watch("", after=2) as watch:
        client.partition()
        for refused in (client.put("key", b"", lease=NO_LEASE), client.keep_alive([7]), client.get("key")):
            with pytest.raises(StoreUnavailable):
                await refused
        with pytest.raises(WatchLost):
            await lost.receive()
        assert await next_changes(watch) == ((Removed("leased", 3),), 5.0)
    with pytest.raises(StoreUnavailable):
        async with client.watch("", after=2):
            pass
    client.heal()
    assert await client.keep_alive([7]) == {7: 0.0}


async def test_call_waits_out_a_partition_within_patience(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    store.partition(patience=3)
    with pytest.raises(StoreUnavailable):
        await store.put("key", b"", lease=NO_LEASE)
    assert trio.current_time() == 3
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(store.put, "key", b"", lease=NO_LEASE))
        await trio.sleep(1)
        store.heal()
    assert trio.current_time() == 4
    assert store.state().keys == 1
    store.partition(patience=3, lasting=2)
    await store.delete("key")
    assert trio.current_time() == 6
    store.partition(lasting=2)
    with pytest.raises(StoreUnavailable):
        await store.get("key")
    assert trio.current_time() == 6
    await trio.sleep(2)
    await store.get("key")


# -- stop and restart


@call
async def test_a_store_that_is_down_does_nothing(
    autojump_clock: MockClock, call: Callable[[MemoryClient], Awaitable[object]]
) -> None:
    store = MemoryStore()
    await filled(store)
    before = store.state()
    async with store.client("other").watch("", after=1) as watch:
        store.stop()
        store.stop()
        with pytest.raises(StoreUnavailable):
            await call(store)
        with pytest.raises(WatchLost):
            await watch.receive()
    assert not store.state().running
    store.start()
    assert store.state() == before
    await call(store)


async def test_restart_resets_lease_ttls(
    autojump_clock: MockClock,
) -> None:
    store = MemoryStore()
    await store.grant(3, lease_id=6)
    await filled(store)  # lease 6 has now expired, although no call has observed it
    store.stop()
    await trio.sleep(100)
    store.start()
    assert store.state().leases == (7,)
    assert (await store.time_to_live(7)).remaining == 10
    async with store.watch("leased", after=3) as watch:
        changes, time = await next_changes(watch)
    assert changes == (Removed("leased", 4),)
    assert time == 4 + 100 + 10


async def test_restart_preserves_data(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    await filled(store)
    cluster = (await store.status()).cluster
    async with store.watch("", after=1) as watch:
        store.restart(down=20)
        with pytest.raises(WatchLost):
            await watch.receive()
    await trio.sleep(19.5)
    with pytest.raises(StoreUnavailable):
        await store.status()
    await trio.sleep(3)
    assert (await store.status()).cluster == cluster
    assert (await store.time_to_live(7)).remaining == 10 - 2.5
    async with store.watch("", after=1) as watch:
        assert [change.key for change in (await watch.receive()).changes] == ["key", "leased"]
    store.restart()
    assert (await store.time_to_live(7)).remaining == 10


async def test_store_restarted_without_data_is_a_different_cluster(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    await filled(store)
    uid, status = store.uid, await store.status()
    await store.compact(status.revision)
    store.restart(empty=True)
    anew = await store.status()
    assert store.uid == uid
    assert anew.cluster != status.cluster
    assert (anew.revision, store.state().keys, store.state().leases) == (1, 0, ())
    assert await store.keep_alive([7]) == {7: 0.0}
    with pytest.raises(RevisionNotReached):
        async with store.watch("", after=status.revision):
            pass
    with pytest.raises(RevisionNotReached):
        await store.get("key", revision=status.revision)
    assert await store.put("key", b"", lease=NO_LEASE) == 2


async def test_state_snapshot(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    await filled(store)
    await store.put("key", b"newer", lease=NO_LEASE)
    await store.compact(3)
    state = store.state()
    assert (state.running, state.revision, state.compacted, state.keys, state.leases) == (True, 4, 3, 2, (7,))
    assert state.size == len("keyold") + len("keynewer") + len("leased")


async def test_invalid_durations_and_retention_are_rejected(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    refused: list[Callable[[], object]] = [
        lambda: store.restart(down=-1),
        lambda: store.partition(lasting=float("nan")),
        lambda: store.partition(patience=-0.1),
        lambda: Retention(revisions=0),
        lambda: Retention(size=-1),
    ]
    for call in refused:
        with pytest.raises(ArgumentRefused):
            call()
    assert store.state().running
    await store.status()


# -- calls that are transactions


async def test_errors_name_the_public_operation(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    created = await store.create("key", b"1", lease=NO_LEASE)
    with pytest.raises(KeyExists) as exists:
        await store.create("key", b"2", lease=NO_LEASE)
    assert (exists.value.store, exists.value.key) == (store.uid, "key")
    await store.put("key", b"3", lease=NO_LEASE)
    guards = [Compare.created_at("key", created), Compare.value_is("key", b"1"), Compare.absent("other")]
    with pytest.raises(CompareFailed) as failed:
        await store.commit(guards, [Delete("key")])
    assert (failed.value.keys, failed.value.revision) == (("key", "other"), 3)
    assert not await store.delete("key", created_at=3)  # that is its modification revision, not its creation revision
    assert await store.count("k") == 1
    assert await store.delete("key", created_at=created)
    assert not await store.delete("key", created_at=created)
    assert not await store.delete("key")
    assert await store.delete_prefix("k") == 0
    assert store.state().revision == 4  # no-op writes do not advance the revision
    result = await store.commit([Compare.absent("key")], [Put("key", b"", lease=NO_LEASE)])
    assert (result.succeeded, result.revision, result.answers) == (True, 5, (None,))


async def test_a_reopened_idle_watch_misses_no_change() -> None:
    store = MemoryStore()
    first = await store.put("watched/1", b"", lease=NO_LEASE)
    async with store.watch("watched/", after=first):
        await store.put("other", b"", lease=NO_LEASE)
    second = await store.put("watched/2", b"", lease=NO_LEASE)
    for after, expected in [(first, [second]), (first - 1, [first, second]), (first, [second])]:
        async with store.watch("watched/", after=after) as watch:
            assert [change.revision for change in (await watch.receive()).changes] == expected
