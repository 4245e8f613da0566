"""Handle release through garbage collection, cancellation and exceptions, in any thread."""

import gc
import threading
import weakref
from collections.abc import Callable

import pytest
import trio
import trio.lowlevel
from trio.testing import MockClock

from leases import LeaseHandle, LeaseManager, LeaseNotFound, LeaseReleased
from leases.memory import MemoryStore

from ._fake_backends import FakeBackend, Recorder, running

TTL = 90
CADENCE = TTL / 3


class LeaseSetup:
    """A store with one leased key, a lease manager and the recorded calls."""

    def __init__(self, manager: LeaseManager) -> None:
        self.manager = manager
        self.store = MemoryStore()
        self.recorder = Recorder(self.store)
        self.lease_id = 0

    async def prepare(self) -> None:
        self.lease_id = (await self.store.grant(TTL)).id
        await self.store.put("k", b"value", lease=self.lease_id)

    async def register(self) -> LeaseHandle:
        return await self.manager.register(self.lease_id, TTL, self.recorder)  # type: ignore[arg-type]

    def renewals(self) -> int:
        return self.recorder.count("keep_alive")

    async def is_kept(self) -> None:
        """Check that renewals continue for two intervals."""
        before = self.renewals()
        await trio.sleep(2.3 * CADENCE)
        assert self.renewals() - before >= 2
        assert len(self.manager.snapshot().leases) == 1

    async def is_left_to_its_ttl(self) -> None:
        """Check that the key expires by TTL, with no renewal, revoke or delete."""
        before = self.renewals()
        assert self.manager.snapshot().leases == ()
        left = (await self.store.time_to_live(self.lease_id)).remaining
        assert left > 2 * CADENCE
        await trio.sleep(left - 0.01)
        item = await self.store.get("k")
        assert item is not None
        assert item.value == b"value"
        await trio.sleep(1.01)
        assert await self.store.get("k") is None
        with pytest.raises(LeaseNotFound):
            await self.store.time_to_live(self.lease_id)
        assert self.renewals() == before
        assert {name for name, _ in self.recorder.log} <= {"keep_alive"}


@pytest.mark.row("channels:B1")
@pytest.mark.row("channels:A71")
@pytest.mark.parametrize("way", ["release", "collect", "cancel", "exception", "block", "thread"])
async def test_dropping_a_handle_only_stops_renewal(autojump_clock: MockClock, way: str) -> None:
    async with running() as manager:
        scene = LeaseSetup(manager)
        await scene.prepare()
        first, second = await scene.register(), await scene.register()
        await drop(way, [first])
        del first
        gc.collect()
        await trio.lowlevel.checkpoint()
        assert manager.snapshot().handles == 1
        await scene.is_kept()
        handles = [second]
        del second
        await drop(way, handles)
        del handles
        gc.collect()
        await trio.lowlevel.checkpoint()
        assert manager.snapshot().handles == 0
        await scene.is_left_to_its_ttl()


def run_in_thread(action: Callable[[], None]) -> None:
    """Run in a non-Trio thread, blocking the event loop and its clock."""
    thread = threading.Thread(target=action)
    thread.start()
    thread.join()


async def drop(way: str, handles: list[LeaseHandle]) -> None:
    """Dispose of the list's only handle in the given way."""
    match way:
        case "release":
            handles.pop().release()
        case "collect":
            handles.clear()
            gc.collect()
        case "thread":
            run_in_thread(handles.clear)
        case "block":
            async with handles.pop():
                pass
        case "cancel":
            async with trio.open_nursery() as nursery:
                nursery.start_soon(owner, handles.pop())
                await trio.testing.wait_all_tasks_blocked()
                nursery.cancel_scope.cancel()
        case _:
            with pytest.raises(ExceptionGroup):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(failing_owner, handles.pop())
                    nursery.start_soon(trio.sleep_forever)


async def owner(handle: LeaseHandle) -> None:
    """Hold a handle without a context manager."""
    await trio.sleep_forever()
    handle.check()


async def failing_owner(handle: LeaseHandle) -> None:
    """Hold the handle like `owner`, then raise."""
    await trio.lowlevel.checkpoint()
    handle.check()
    raise RuntimeError("planted")


@pytest.mark.row("channels:B1")
async def test_lease_id_alone_does_not_renew(autojump_clock: MockClock) -> None:
    async with running() as manager:
        scene = LeaseSetup(manager)
        await scene.prepare()
        await scene.is_left_to_its_ttl()
        assert scene.recorder.log == []


async def test_a_handle_in_a_cycle_is_collected(autojump_clock: MockClock) -> None:
    class Holder:
        def __init__(self, handle: LeaseHandle) -> None:
            self.handle = handle
            self.me = self

    async with running() as manager:
        backend = FakeBackend()
        holder = Holder(await manager.register(backend.make(1, TTL), TTL, backend))
        gone = weakref.ref(holder.handle)
        del holder
        gc.collect()
        assert gone() is None
        assert manager.snapshot().leases == ()


async def test_collection_in_another_thread_releases_the_handle(
    autojump_clock: MockClock,
) -> None:
    async with running() as manager:
        backend = FakeBackend()
        handles = [await manager.register(backend.make(n, TTL), TTL, backend) for n in range(1, 51)]
        await trio.testing.wait_all_tasks_blocked()
        run_in_thread(handles.clear)
        await trio.sleep(0.1)  # shorter than the manager's one-second poll
        assert len(manager._registry._entries) == 0  # a registry method would trigger cleanup itself
        calls = len(backend.calls)
        await trio.sleep(TTL)
        assert len(backend.calls) == calls


async def test_release_in_another_thread_cancels_blocks(autojump_clock: MockClock) -> None:
    async with running() as manager:
        backend = FakeBackend()
        handle = await manager.register(backend.make(1, TTL), TTL, backend)
        await trio.testing.wait_all_tasks_blocked()
        start = trio.current_time()
        with pytest.raises(LeaseReleased), handle.holding():
            run_in_thread(handle.release)
            await trio.sleep(10)
        assert trio.current_time() - start < 0.1


async def test_blocks_and_loss_waiters_keep_the_handle_alive(autojump_clock: MockClock) -> None:
    async with running() as manager:
        backend = FakeBackend()
        async with await manager.register(backend.make(1, TTL), TTL, backend):
            gc.collect()
            assert manager.snapshot().handles == 1
        with (await manager.register(1, TTL, backend)).holding():
            gc.collect()
            await trio.lowlevel.checkpoint()
            assert manager.snapshot().handles == 1
        gc.collect()
        assert manager.snapshot().handles == 0
        lost = (await manager.register(1, TTL, backend)).lost
        gc.collect()
        assert manager.snapshot().handles == 1
        with trio.move_on_after(2 * TTL):
            await lost.wait()
        assert not lost.is_set()
        del lost
        await trio.lowlevel.checkpoint()  # lets Trio drop the cancellation and its traceback
        gc.collect()
        assert manager.snapshot().handles == 0


async def test_a_task_that_is_dropped_in_a_block_leaves_nothing_in_the_registry(autojump_clock: MockClock) -> None:
    """An abandoned generator never exits its block, but its handle is still collected."""
    async with running() as manager:
        backend = FakeBackend()
        handle = await manager.register(backend.make(1, TTL), TTL, backend)
        handle.holding()  # made, and never entered
        block = handle.holding()
        block.__enter__()
        gone = weakref.ref(handle)
        assert len(handle._state.cancel_callbacks) == 1
        block.__exit__(None, None, None)
        del handle, block
        gc.collect()
        assert gone() is None
        assert manager.snapshot().handles == 0


def test_handle_can_be_dropped_after_the_run_ends() -> None:
    backend = FakeBackend()
    left: list[LeaseHandle] = []

    async def main() -> None:
        async with running() as manager:
            left.append(await manager.register(backend.make(1, TTL), TTL, backend))
            left.append(await manager.register(1, TTL, backend))

    trio.run(main, clock=MockClock(autojump_threshold=0))
    left[0].release()
    left.clear()
    gc.collect()


async def test_collections_at_any_moment_leave_the_counts_right(autojump_clock: MockClock) -> None:
    async with running() as manager:
        backend = FakeBackend()
        before = gc.get_threshold()
        gc.set_threshold(1)  # collect as often as possible
        try:
            for number in range(1, 40):
                cycle: list[object] = [await manager.register(backend.make(number, 5), 5, backend)]
                cycle.append(cycle)
                await trio.sleep(1)
            del cycle
        finally:
            gc.set_threshold(*before)
        gc.collect()
        snapshot = manager.snapshot()
        assert (snapshot.leases, snapshot.handles, snapshot.backends) == ((), 0, ())
        assert snapshot.losses == 0
