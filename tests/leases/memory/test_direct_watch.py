"""Synchronous watch delivery in the embedded store."""

import pytest
import trio
import trio.testing
from trio.testing import MockClock

from leases import NO_LEASE, Batch, Changed, Delete, HubSettings, MemoryClient, Put, WatchLost
from leases._store._direct_watch import DirectStream
from leases.memory import MemoryStore
from leases.memory._cursor import WatchCursor
from tests.leases._simulated_processes import simulated_process


class BatchRecorder:
    """A watch consumer that records each batch and whether it arrived directly or through `receive`."""

    def __init__(self) -> None:
        self.revisions: list[tuple[str, int]] = []
        self.error: Exception | None = None

    def listen(self, batch: Batch) -> None:
        self.revisions += [("told", change.revision) for change in batch.changes]

    async def run(self, store: MemoryClient, prefix: str = "", after: int = 1) -> None:
        async with store.watch(prefix, after=after) as watch:
            assert isinstance(watch, DirectStream)
            watch.on_batch(self.listen)
            try:
                while True:
                    batch = await watch.receive()
                    self.revisions += [("received", change.revision) for change in batch.changes]
            except (WatchLost, ZeroDivisionError) as error:
                self.error = error


async def put(store: MemoryClient, key: str = "key", lease: int = NO_LEASE) -> int:
    return await store.put(key, b"", lease=lease)


async def test_listener_runs_before_the_write_returns(autojump_clock: MockClock) -> None:
    store, heard = MemoryStore(), BatchRecorder()
    await put(store)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(heard.run, store, "key")
        await trio.testing.wait_all_tasks_blocked()
        assert heard.revisions == [("received", 2)]
        await put(store)
        assert heard.revisions[1:] == [("told", 3)]
        await put(store, "other")
        await store.transact([], [Put("key/1", b"", lease=0), Put("another", b"", lease=0), Delete("key")])
        assert heard.revisions[2:] == [("told", 5), ("told", 5)]
        nursery.cancel_scope.cancel()
    await put(store)
    assert len(heard.revisions) == 4


async def test_expiry_is_delivered_without_other_calls(autojump_clock: MockClock) -> None:
    store, heard = MemoryStore(), BatchRecorder()
    await store.grant(5, lease_id=7)
    await put(store, lease=7)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(heard.run, store, "", 2)
        await trio.sleep(4.999)
        assert heard.revisions == []
        await trio.sleep(0.001)
        await trio.testing.wait_all_tasks_blocked()
        assert [revision for _, revision in heard.revisions] == [3]
        nursery.cancel_scope.cancel()


async def test_faults_cause_no_lost_or_duplicate_events(autojump_clock: MockClock) -> None:
    store, heard = MemoryStore(), BatchRecorder()
    client = store.client("one")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(heard.run, client)
        await trio.testing.wait_all_tasks_blocked()
        await put(store)
        client.faults.next("receive", "slow", delay=3.0)
        await put(store)
        await trio.testing.wait_all_tasks_blocked()  # the consumer is now slow
        await put(store)
        await put(store)
        assert heard.revisions == [("told", 2), ("received", 3)]
        await trio.sleep(3)
        await trio.testing.wait_all_tasks_blocked()
        await put(store)
        assert heard.revisions[2:] == [("received", 4), ("received", 5), ("told", 6)]
        nursery.cancel_scope.cancel()


async def test_listener_writes_are_delivered_in_order(mock_clock: MockClock) -> None:
    """A lease expires inside the change callback, which takes time and reads the store."""
    store = MemoryStore()
    first, second = BatchRecorder(), BatchRecorder()

    def listen(batch: Batch) -> None:
        if not first.revisions:
            mock_clock.jump(5)
            assert store.state().leases == ()
        BatchRecorder.listen(first, batch)

    first.listen = listen  # type: ignore[method-assign]
    await store.grant(5, lease_id=7)
    await put(store, "leased", lease=7)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(first.run, store, "", 2)
        nursery.start_soon(second.run, store, "", 2)
        await trio.testing.wait_all_tasks_blocked()
        assert await put(store) == 3
        await trio.testing.wait_all_tasks_blocked()
        assert [revision for _, revision in first.revisions] == [3, 4]
        assert [revision for _, revision in second.revisions] == [3, 4]
        nursery.cancel_scope.cancel()


async def test_a_listener_that_fails_ends_its_own_stream_only(autojump_clock: MockClock) -> None:
    store, failing, other = MemoryStore(), BatchRecorder(), BatchRecorder()
    failing.listen = lambda _: 1 // 0  # type: ignore[assignment,method-assign,return-value]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(failing.run, store)
        nursery.start_soon(other.run, store)
        await trio.testing.wait_all_tasks_blocked()
        assert await put(store) == 2
        assert await put(store) == 3
        await trio.testing.wait_all_tasks_blocked()
        assert isinstance(failing.error, ZeroDivisionError)
        assert other.revisions == [("told", 2), ("told", 3)]
        nursery.cancel_scope.cancel()


async def test_listener_can_disconnect_later_listeners(autojump_clock: MockClock) -> None:
    store, cutting, lost = MemoryStore(), BatchRecorder(), BatchRecorder()
    client = store.client("far")
    cutting.listen = lambda _: client.partition()  # type: ignore[method-assign]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cutting.run, store)
        await trio.testing.wait_all_tasks_blocked()
        nursery.start_soon(lost.run, client)
        await trio.testing.wait_all_tasks_blocked()
        await put(store)
        await trio.testing.wait_all_tasks_blocked()
        assert isinstance(lost.error, WatchLost)
        assert lost.revisions == []
        nursery.cancel_scope.cancel()


async def test_a_change_is_offered_only_to_the_watches_that_it_concerns(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    offered: list[str] = []
    offer = WatchCursor.offer

    def noted(cursor: WatchCursor, revision: int) -> bool:
        offered.append(cursor.prefix)
        return offer(cursor, revision)

    monkeypatch.setattr(WatchCursor, "offer", noted)
    store = MemoryStore()
    async with trio.open_nursery() as nursery:
        for prefix in (*(f"{number:03}/" for number in range(200)), "", "007", "007/", "007/a", "007/ab"):
            nursery.start_soon(BatchRecorder().run, store, prefix)
        await trio.testing.wait_all_tasks_blocked()
        await put(store, "007/a")
        assert sorted(offered) == ["", "007", "007/", "007/", "007/a"]
        nursery.cancel_scope.cancel()
    await trio.testing.wait_all_tasks_blocked()
    offered.clear()
    await put(store, "007/a")
    assert offered == []


# -- the hub


async def test_view_is_updated_before_the_writer_resumes(autojump_clock: MockClock) -> None:
    async with simulated_process() as process, process.hub.view("p/") as view:
        heard: list[tuple[str, int]] = []
        view.on_change(lambda changes, _: heard.extend((change.key, len(view.items)) for change in changes))
        await trio.testing.wait_all_tasks_blocked()
        await process.store.transact([], [Put("p/a", b"", lease=0), Put("p/b", b"", lease=0)])
        assert heard == [("p/a", 2), ("p/b", 2)]
        assert isinstance(await anext(view), Changed)


async def test_direct_delivery_resets_the_idle_timeout(autojump_clock: MockClock) -> None:
    async with simulated_process(HubSettings(relist_every=1000)) as process, process.hub.view("p/") as view:
        for _ in range(100):
            await trio.sleep(1)
            await process.put("p/a")
            assert view.synced
        assert process.hub.snapshot().counts.quiet == 0
        await trio.sleep(60)
        assert 60 / 5.5 - 1 <= process.hub.snapshot().counts.quiet <= 60 / 4.5
        assert view.synced


async def test_busy_view_is_still_audited(autojump_clock: MockClock) -> None:
    async with simulated_process(HubSettings(relist_every=10)) as process, process.hub.view("p/") as view:
        for _ in range(100):
            await trio.sleep(1)
            await process.put("p/a")
        counts = process.hub.snapshot().counts
        assert 100 / 11 - 1 <= counts.audits <= 100 / 9
        assert counts.corrections == 0
        assert view.synced
