"""Conformance of stores: watches."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack

import pytest
import trio
import trio.testing

from actors.testing import eventually
from leases import (
    NO_LEASE,
    Batch,
    Change,
    Changed,
    Compacted,
    Compare,
    CoordinationStore,
    Delete,
    DeletePrefix,
    KeyValue,
    LeaseContractViolation,
    Put,
    Removed,
    RevisionNotReached,
    StoreClosed,
    WatchLost,
    WatchStream,
)

SOON = 10.0  # timeout in seconds for events that should be immediate


def put(key: str, value: bytes = b"") -> Put:
    return Put(key, value, lease=NO_LEASE)


async def now(store: CoordinationStore) -> int:
    return (await store.status()).revision


async def take(stream: WatchStream, count: int) -> list[Change]:
    """Receive and validate batches until enough changes have arrived."""
    found: list[Change] = []
    with trio.fail_after(SOON):
        while len(found) < count:
            batch = await stream.receive()
            check(batch, after=found[-1].revision if found else 0)
            found += batch.changes
    return found


def check(batch: Batch, *, after: int) -> None:
    revisions = [change.revision for change in batch.changes]
    assert revisions, "empty batch"
    assert revisions == sorted(revisions)
    assert revisions[0] > after, "a revision was split across batches"
    assert batch.revision == revisions[-1]


async def nothing(stream: WatchStream) -> None:
    """Check that no batch arrives."""
    with trio.move_on_after(0.1):
        batch = await stream.receive()
        pytest.fail(f"there is {batch}")


# -- event delivery


async def test_changes_come_as_they_happen(store: CoordinationStore) -> None:
    async with store.watch("", after=await now(store)) as stream:
        first = await store.put("a", b"one", lease=NO_LEASE)
        assert await take(stream, 1) == [Changed(KeyValue("a", b"one", first, first, 1))]
        second = await store.put("a", b"", lease=NO_LEASE)
        assert await take(stream, 1) == [Changed(KeyValue("a", b"", first, second, 2))]
        await store.delete("a")
        (removed,) = await take(stream, 1)
        assert removed == Removed("a", removed.revision)
        assert removed.revision > second
        again = await store.put("a", b"\xff\0", lease=NO_LEASE)
        assert await take(stream, 1) == [Changed(KeyValue("a", b"\xff\0", again, again, 1))]


async def test_change_wakes_a_waiting_receiver(store: CoordinationStore) -> None:
    async with store.watch("", after=await now(store)) as stream, trio.open_nursery() as nursery:
        received: list[Batch] = []

        async def wait() -> None:
            received.append(await stream.receive())
            nursery.cancel_scope.cancel()

        nursery.start_soon(wait)
        await trio.testing.wait_all_tasks_blocked(0.05)
        assert received == []
        await store.put("a", b"", lease=NO_LEASE)
        await trio.sleep(SOON)
    assert [change.key for batch in received for change in batch.changes] == ["a"]


async def test_watch_can_start_at_a_past_revision(store: CoordinationStore) -> None:
    before = await now(store)
    revisions = [await store.put(f"{number % 3}", b"%d" % number, lease=NO_LEASE) for number in range(6)]
    await store.delete("1")
    async with store.watch("", after=before) as stream:
        found = await take(stream, 7)
        assert [change.revision for change in found[:6]] == revisions
        assert [change.item.value for change in found[:6] if isinstance(change, Changed)] == list(
            map(bytes, (b"0", b"1", b"2", b"3", b"4", b"5"))
        )
        assert isinstance(found[6], Removed)
        await nothing(stream)
    async with store.watch("", after=revisions[2]) as stream:
        assert [change.revision for change in (await take(stream, 4))[:3]] == revisions[3:]


async def test_only_changes_after_the_revision_come(store: CoordinationStore) -> None:
    last = await store.put("a", b"", lease=NO_LEASE)
    async with store.watch("", after=last) as stream:
        await nothing(stream)
        revision = await store.put("a", b"", lease=NO_LEASE)
        assert [change.revision for change in await take(stream, 1)] == [revision]


async def test_a_watch_has_the_changes_under_its_prefix_only(store: CoordinationStore) -> None:
    before = await now(store)
    highest = "p\U0010ffff"
    inside = ["p", "p/", "p/a", highest, highest * 2, "p\0"]
    async with (
        store.watch("p", after=before) as narrow,
        store.watch(highest, after=before) as end,
        store.watch("", after=before) as whole,
    ):
        for key in ["o", "o\U0010ffff", *inside, "q", "P"]:
            await store.put(key, b"", lease=NO_LEASE)
        assert [change.key for change in await take(narrow, len(inside))] == inside
        assert [change.key for change in await take(end, 2)] == [highest, highest * 2]
        assert len(await take(whole, len(inside) + 4)) == len(inside) + 4
        for stream in (narrow, end, whole):
            await nothing(stream)


async def test_a_transaction_is_one_batch_in_its_order(store: CoordinationStore) -> None:
    await store.transact([], [put("d/1"), put("d/2"), put("old")])
    async with store.watch("", after=await now(store)) as stream:
        result = await store.transact([], [put("z"), Delete("old"), put("a"), DeletePrefix("d/"), Delete("missing")])
        batch = await stream.receive()
    revision = result.revision
    new = KeyValue("z", b"", revision, revision, 1)
    assert batch == Batch(
        (
            Changed(new),
            Removed("old", revision),
            Changed(KeyValue("a", b"", revision, revision, 1)),
            Removed("d/1", revision),
            Removed("d/2", revision),
        ),
        revision,
    )


@pytest.mark.parametrize(("count", "size"), [(128, 10), (2, 700_000)], ids=["many", "large"])
async def test_a_large_transaction_is_one_batch_too(store: CoordinationStore, count: int, size: int) -> None:
    before = await now(store)
    async with store.watch("", after=before) as stream:
        puts = [put(f"{number:03}", bytes([number]) * size) for number in range(count)]
        result = await store.transact([], puts)
        live = await stream.receive()
    async with store.watch("", after=before) as stream:
        past = await stream.receive()
    for batch in (live, past):
        assert batch.revision == result.revision
        assert [(change.key, change.item.value) for change in batch.changes if isinstance(change, Changed)] == [
            (action.key, action.value) for action in puts
        ]


async def test_no_op_writes_emit_no_events(store: CoordinationStore) -> None:
    async with store.watch("", after=await now(store)) as stream:
        await store.delete("missing")
        await store.delete_prefix("missing/")
        await store.transact([Compare.present("missing")], [put("a")])
        lease = (await store.grant(1000)).id
        await store.revoke(lease)
        await nothing(stream)


async def test_the_item_of_a_change_has_its_lease(store: CoordinationStore) -> None:
    lease = (await store.grant(1000)).id
    async with store.watch("", after=await now(store)) as stream:
        await store.put("a", b"", lease=lease)
        await store.put("a", b"", lease=NO_LEASE)
        leases = [change.item.lease for change in await take(stream, 2) if isinstance(change, Changed)]
    assert leases == [lease, NO_LEASE]
    await store.revoke(lease)


async def test_a_thousand_changes_come_in_order_and_once(store: CoordinationStore) -> None:
    before = await now(store)
    for round_ in range(10):  # ten historical changes and ten live ones
        await store.transact([], [put(f"{number:03}", b"%d" % round_) for number in range(50)])
    async with store.watch("", after=before) as stream, trio.open_nursery() as nursery:

        async def write() -> None:
            for round_ in range(10, 20):
                await store.transact([], [put(f"{number:03}", b"%d" % round_) for number in range(50)])

        nursery.start_soon(write)
        found = await take(stream, 1000)
    assert [(change.key, change.item.value) for change in found if isinstance(change, Changed)] == [
        (f"{number:03}", b"%d" % round_) for round_ in range(20) for number in range(50)
    ]
    assert len({change.revision for change in found}) == 20


# -- cancellation, concurrency and closing


async def test_a_cancelled_receive_loses_nothing(store: CoordinationStore) -> None:
    count = 40
    found: list[Change] = []
    attempts = cancelled = 0
    async with store.watch("", after=await now(store)) as stream, trio.open_nursery() as nursery:

        async def write() -> None:
            for number in range(count):
                await store.put(f"{number:02}", b"", lease=NO_LEASE)
                await trio.sleep(0.001)

        nursery.start_soon(write)
        with trio.fail_after(SOON * 2):
            while len(found) < count:
                attempts += 1
                with trio.move_on_after(0.0005 * (attempts % 4)) as scope:
                    found += (await stream.receive()).changes
                cancelled += scope.cancelled_caught
    assert cancelled > count / 4
    assert [change.key for change in found] == [f"{number:02}" for number in range(count)]


async def test_receive_in_a_cancelled_scope_is_cancelled_and_takes_nothing(store: CoordinationStore) -> None:
    before = await now(store)
    await store.put("a", b"", lease=NO_LEASE)
    async with store.watch("", after=before) as stream:
        with trio.CancelScope() as scope:
            scope.cancel()
            await stream.receive()
        assert scope.cancelled_caught
        assert [change.key for change in await take(stream, 1)] == ["a"]


async def test_many_watches_of_several_clients_all_see_everything(
    store: CoordinationStore, store_factory: Callable[[str], AbstractAsyncContextManager[CoordinationStore]]
) -> None:
    before = await now(store)
    async with store_factory("other") as other, AsyncExitStack() as stack:
        streams = [
            await stack.enter_async_context(client.watch(prefix, after=before))
            for client in (store, other)
            for prefix in ("", "a", "a")
        ]
        await store.put("a", b"1", lease=NO_LEASE)
        await other.put("a", b"2", lease=NO_LEASE)
        for stream in streams:
            values = [change.item.value for change in await take(stream, 2) if isinstance(change, Changed)]
            assert values == [b"1", b"2"]


async def test_closing_one_watch_does_not_affect_another(store: CoordinationStore) -> None:
    before = await now(store)
    async with store.watch("", after=before) as staying:
        async with store.watch("", after=before) as left:
            await store.put("a", b"", lease=NO_LEASE)
            assert await take(left, 1) == await take(staying, 1)
        await store.put("b", b"", lease=NO_LEASE)
        assert [change.key for change in await take(staying, 1)] == ["b"]
        with pytest.raises(WatchLost):
            await left.receive()


async def test_block_exit_closes_the_watch_immediately(store: CoordinationStore) -> None:
    before = await now(store)
    begun = trio.current_time()
    for _ in range(5):
        async with store.watch("", after=before) as stream:
            with trio.move_on_after(0.01):
                await stream.receive()
    assert trio.current_time() - begun < 5
    with pytest.raises(ZeroDivisionError):  # the body's error propagates unwrapped
        async with store.watch("", after=before):
            _ = 1 / 0
    with trio.CancelScope() as scope:
        async with store.watch("", after=before) as stream:
            scope.cancel()
            await stream.receive()
    assert scope.cancelled_caught


async def test_a_watch_that_was_not_entered_has_nothing_to_close(store: CoordinationStore) -> None:
    stream = store.watch("", after=0)
    del stream
    with pytest.raises(LeaseContractViolation, match="Invalid key"):
        async with store.watch("\ud800", after=0):
            pass


async def test_closing_the_store_ends_its_watches(
    store: CoordinationStore, store_factory: Callable[[str], AbstractAsyncContextManager[CoordinationStore]]
) -> None:
    ends: list[BaseException] = []
    async with store_factory("other") as other, trio.open_nursery() as nursery:
        waiting = trio.Event()

        async def watch() -> None:
            async with other.watch("", after=await now(other)) as stream:
                waiting.set()
                try:
                    await stream.receive()
                except (WatchLost, StoreClosed) as error:
                    ends.append(error)

        nursery.start_soon(watch)
        await waiting.wait()
        await other.aclose()
        await eventually(lambda: ends, within=SOON)
    assert (await store.range("")).items == ()  # the other client is unaffected


# -- compacted and future revisions


async def test_compacted_revisions_cannot_be_watched(store: CoordinationStore) -> None:
    first = await store.put("a", b"one", lease=NO_LEASE)
    await store.put("a", b"two", lease=NO_LEASE)
    last = await store.put("a", b"three", lease=NO_LEASE)
    await store.compact(last)
    with pytest.raises(Compacted) as caught, trio.fail_after(SOON):
        async with store.watch("", after=first - 1) as stream:
            await stream.receive()
    assert caught.value.oldest in (0, last)
    async with store.watch("", after=last) as stream:
        revision = await store.put("a", b"four", lease=NO_LEASE)
        assert [change.revision for change in await take(stream, 1)] == [revision]


async def test_a_deletion_at_the_revision_of_a_compaction_is_not_skipped(store: CoordinationStore) -> None:
    seen = await store.put("a", b"", lease=NO_LEASE)
    await store.delete("a")
    await store.compact(await now(store))
    await store.put("b", b"", lease=NO_LEASE)
    try:
        async with store.watch("", after=seen) as stream:
            first, *_ = await take(stream, 1)
    except Compacted:
        assert store.uid.startswith("etcd")
    else:
        assert first.key == "a"


async def test_compaction_does_not_disturb_a_watch_that_is_up_to_date(store: CoordinationStore) -> None:
    async with store.watch("", after=await now(store)) as stream:
        first = await store.put("a", b"", lease=NO_LEASE)
        assert [change.revision for change in await take(stream, 1)] == [first]
        await store.compact(first)
        second = await store.put("a", b"", lease=NO_LEASE)
        assert [change.revision for change in await take(stream, 1)] == [second]


async def test_a_revision_that_is_not_reached_cannot_be_watched(store: CoordinationStore) -> None:
    last = await store.put("a", b"", lease=NO_LEASE)
    with pytest.raises(RevisionNotReached) as caught:
        async with store.watch("", after=last + 1):
            pytest.fail("it is open")
    assert caught.value.revision == last + 1
    async with store.watch("", after=last) as stream:  # only the next revision is rejected
        await nothing(stream)
