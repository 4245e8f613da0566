"""Abandoned writes, cancellation and shutdown of the metadata writer."""

from collections.abc import Callable
from functools import partial
from math import inf
from threading import Event
from typing import Any

import pytest
import trio
import trio.testing
from outcome import capture
from trio.testing import wait_all_tasks_blocked

from actors.testing import eventually
from lifecycle import (
    Budget,
    Durable,
    FailedBeforeCommit,
    LaneClosed,
    LanePolicy,
    LaneSettings,
    LoadedMetadata,
    MetadataAlreadyRunning,
    MetadataClosed,
    MetadataTargets,
    MetadataWriteFailed,
    MetadataWriter,
    RuntimeConfig,
    TargetConflict,
    open_runtime,
)
from tests.lifecycle._metadata import (
    Store,
    accepted,
    disk_full,
    outcome_of,
    running,
    target,
    write,
    writer,
)
from tests.lifecycle._task_functions import LONG

# -- writes that outlive their timeout


async def run_with_short_timeout(store: Store, fn: Callable[..., Any], *args: Any) -> Any:
    """Run the call with a short timeout, abandoning its thread on expiry.

    The timeout starts once the write is under way, because a write that times out before that fails as never begun.
    """
    begun = len(store.begun)

    async def start_timeout(scope: trio.CancelScope) -> None:
        await eventually(lambda: len(store.begun) > begun, within=30)
        scope.relative_deadline = 0.05

    with trio.fail_at(inf) as scope:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(start_timeout, scope)
            result = await trio.to_thread.run_sync(capture, fn, *args, abandon_on_cancel=True)
            nursery.cancel_scope.cancel()
    return result.unwrap()


@pytest.mark.row("runtime:R116")
async def test_timed_out_write_holds_its_budget_and_target_until_the_thread_returns() -> None:
    store = Store()
    store.hold("a")
    budget = Budget.root("process", count=10, bytes=100)
    targets = MetadataTargets()
    one = writer(
        store,
        targets,
        name="one",
        budget=budget,
        run_blocking=partial(run_with_short_timeout, store),
        max_concurrent_writes=2,
    )
    other = writer(store, targets, name="other")
    async with running(one, other):
        receipt = accepted(one.submit(write("a", 1, b"12345")))
        await store.until_begun("a", 1)
        assert await outcome_of(receipt, within=0.3) is None
        # The lane has timed out, but the thread is still running.
        newer = accepted(one.submit(write("a", 2, b"67")))
        await accepted(one.submit(write("b", 1, b""))).durable()
        snapshot = one.snapshot()
        assert (snapshot.pending_operations, snapshot.pending_bytes) == (2, 7)
        assert (snapshot.resources[0].in_flight, snapshot.resources[0].queued) == (1, 2)
        assert (budget.snapshot().current_count, budget.snapshot().current_bytes) == (2, 7)
        one.stop_admission()
        assert isinstance(other.submit(write("a", 3)), TargetConflict)
        assert store.begun == [("a", 1), ("b", 1)]
        assert receipt.outcome is None
        store.let_go()
        assert await receipt.durable() == 1
        assert await newer.durable() == 2
        await one.shutdown()
        assert (budget.snapshot().current_count, budget.snapshot().current_bytes) == (0, 0)
        assert await accepted(other.submit(write("a", 3))).durable() == 3
    assert store.most_of_one == 1
    assert store.begun == [("a", 1), ("b", 1), ("a", 2), ("a", 3)]


@pytest.mark.row("runtime:R116")
async def test_write_that_fails_after_its_timeout_settles_with_the_real_outcome() -> None:
    store = Store()
    store.hold("a")
    store.failures[("a", 1)] = disk_full
    one = writer(store, run_blocking=partial(run_with_short_timeout, store))
    async with running(one):
        receipt = accepted(one.submit(write("a", 1)))
        await store.until_begun("a", 1)
        assert await outcome_of(receipt, within=0.3) is None
        # The abandoned write still occupies the only write slot.
        other = accepted(one.submit(write("b", 1)))
        await wait_all_tasks_blocked()
        assert store.begun == [("a", 1)]
        store.let_go()
        assert await outcome_of(receipt) == FailedBeforeCommit(1, "write_temporary")
        assert await other.durable() == 1


@pytest.mark.row("runtime:R116")
async def test_write_abandoned_by_a_runtime_lane_keeps_its_resources(mock_clock) -> None:
    policy = LanePolicy(max_concurrency=2, max_queue=8, queue_timeout=LONG, task_timeout=0.05)
    lanes = LaneSettings.uniform(policy, 6)
    store = Store()
    store.hold("a")
    async with open_runtime(RuntimeConfig(signals=False, lanes=lanes, shutdown_within=LONG)) as context:
        part = context.component("part")
        one = MetadataWriter.of(part, "one", store=store)
        other = MetadataWriter.of(part, "other", store=store)
        try:
            one.start(part.group)
            other.start(part.group)
            receipt = accepted(one.submit(write("a", 1, b"12345")))
            while not store.begun:  # the clock stands still, so that no write times out before its thread starts
                await wait_all_tasks_blocked(0.01)
            mock_clock.rate = 1
            lane = context.lanes.metadata_io
            await eventually(lambda: lane.snapshot().timed_out_still_running == 1, within=LONG)
            assert await outcome_of(receipt, within=0.01) is None
            newer = accepted(one.submit(write("a", 2, b"67")))
            await wait_all_tasks_blocked(0.05)
            snapshot = one.snapshot()
            assert (snapshot.pending_operations, snapshot.pending_bytes) == (2, 7)
            assert (context.budget.snapshot().current_count, context.budget.snapshot().current_bytes) == (2, 7)
            assert isinstance(other.submit(write("a", 3)), TargetConflict)
            assert (receipt.outcome, newer.outcome, store.begun) == (None, None, [("a", 1)])
        finally:
            mock_clock.rate = 0
            store.let_go()
        assert (await receipt.durable(), await newer.durable()) == (1, 2)
        assert context.budget.snapshot().current_bytes == 0
    assert store.most_of_one == 1


async def test_restarting_a_cancelled_writer_loses_no_writes() -> None:
    store = Store()
    store.hold("a")
    one = writer(store)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.run)
        receipts = [accepted(one.submit(write(name, 1))) for name in "abc"]
        await store.until_begun("a", 1)
        receipts.append(accepted(one.submit(write("a", 2))))
        nursery.cancel_scope.cancel()
    assert [receipt.outcome for receipt in receipts] == [None] * 4
    assert one.accepting
    assert (one.snapshot().pending_operations, one.snapshot().resources[0].in_flight) == (4, 1)
    async with running(one):
        await wait_all_tasks_blocked()
        assert store.begun == [("a", 1)]
        store.let_go()
        assert [await receipt.durable() for receipt in receipts] == [1, 1, 1, 2]
    assert sorted(store.begun) == [("a", 1), ("a", 2), ("b", 1), ("c", 1)]


async def test_unstarted_write_is_requeued_when_the_writer_is_cancelled() -> None:
    store = Store()
    before = trio.Event()

    async def slow_lane(fn: Callable[..., Any], *args: Any) -> Any:
        await before.wait()
        return await trio.to_thread.run_sync(fn, *args)

    one = writer(store, run_blocking=slow_lane)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.run)
        first = accepted(one.submit(write("a", 1)))
        other = accepted(one.submit(write("b", 1)))
        await wait_all_tasks_blocked()
        assert one.snapshot().resources[0].in_flight == 1
        nursery.cancel_scope.cancel()
    assert (one.snapshot().resources[0].in_flight, one.snapshot().resources[0].queued) == (None, 1)
    before.set()
    async with running(one):
        assert await first.durable() == 1
        assert await other.durable() == 1
    assert store.begun == [("a", 1), ("b", 1)]


async def test_unstarted_write_is_coalesced_into_a_newer_one() -> None:
    store = Store()
    before = trio.Event()

    async def slow_lane(fn: Callable[..., Any], *args: Any) -> Any:
        await before.wait()
        return await trio.to_thread.run_sync(fn, *args)

    budget = Budget.root("process", count=2, bytes=100)
    one = writer(store, run_blocking=slow_lane, budget=budget)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.run)
        first = accepted(one.submit(write("a", 1)))
        await wait_all_tasks_blocked()
        second = accepted(one.submit(write("a", 2)))
        nursery.cancel_scope.cancel()
    assert one.snapshot().pending_operations == 1
    assert budget.snapshot().current_count == 1
    before.set()
    async with running(one):
        assert await first.durable() == 2
        assert await second.durable() == 2
    assert store.begun == [("a", 2)]


async def test_withdrawn_write_is_skipped_when_its_thread_starts() -> None:
    store = Store()
    kept: list[Callable[[], Any]] = []

    async def gives_up(fn: Callable[..., Any], *args: Any) -> Any:
        await trio.lowlevel.checkpoint()
        kept.append(lambda: fn(*args))
        raise trio.TooSlowError

    one = writer(store, run_blocking=gives_up)
    async with running(one):
        outcome = await outcome_of(accepted(one.submit(write("a", 1))))
        assert outcome == FailedBeforeCommit(1, "never begun")
        kept[0]()
        assert store.begun == []


async def test_concurrent_writer_runs_are_rejected() -> None:
    one = writer(Store())
    async with running(one):
        await wait_all_tasks_blocked()
        with pytest.raises(MetadataAlreadyRunning):
            await one.run()


# -- shutdown


@pytest.mark.row("runtime:R117")
@pytest.mark.parametrize("how", ["cancel", "close", "shutdown"])
async def test_cancelling_the_group_stops_admission_and_drains_accepted_writes(how: str) -> None:
    store = Store()
    store.hold("a")
    one = writer(store)
    async with open_runtime(RuntimeConfig(signals=False)) as context, trio.open_nursery() as nursery:
        child = context.component("metadata")
        handle = one.start(child.group)
        receipts = [accepted(one.submit(write(name, 1))) for name in "ab"]
        await store.until_begun("a", 1)
        receipts.append(accepted(one.submit(write("a", 2))))
        if how == "shutdown":
            nursery.start_soon(child.group.shutdown, LONG)
            await wait_all_tasks_blocked()
        else:
            getattr(child.group, how)()
        with pytest.raises(MetadataClosed):
            one.submit(write("a", 3))
        with pytest.raises(MetadataClosed):
            one.submit(write("c", 1))
        assert not handle.ended
        store.let_go()
        assert [await receipt.durable() for receipt in receipts] == [1, 1, 2]
        await handle.wait()
    assert store.begun == [("a", 1), ("b", 1), ("a", 2)]
    assert context.runtime.report is not None
    assert context.runtime.report.is_healthy()


async def test_shutdown_deadline_fails_queued_writes_and_settles_running_ones_later() -> None:
    store = Store()
    store.hold("a")
    one = writer(store)
    async with open_runtime(RuntimeConfig(signals=False)) as context:
        child = context.component("metadata")
        one.start(child.group)
        first = accepted(one.submit(write("a", 1)))
        await store.until_begun("a", 1)
        second, other = accepted(one.submit(write("a", 2))), accepted(one.submit(write("b", 1)))
        await child.group.shutdown(0.2)
        assert first.outcome is None
        assert second.outcome == FailedBeforeCommit(2, "never begun")
        assert other.outcome == FailedBeforeCommit(1, "never begun")
        assert one.snapshot().pending_operations == 1
        assert isinstance(writer(store, one.targets).submit(write("a", 3)), TargetConflict)
        store.let_go()
        assert await first.durable() == 1
        assert one.snapshot().pending_operations == 0
        assert one.retire("a") == "retired"


@pytest.mark.row("runtime:R118")
async def test_timed_out_shutdown_reports_unfinished_writes_and_can_be_retried() -> None:
    store = Store()
    store.hold("a")
    one = writer(store)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.run)
        accepted(one.submit(write("done", 1)))
        await accepted(one.submit(write("done", 1))).durable()
        accepted(one.submit(write("a", 9, b"nine")))
        await store.until_begun("a", 9)
        accepted(one.submit(write("a", 10, b"ten")))
        report = await one.shutdown(trio.current_time() + 0.05)
        assert (report.timed_out, report.pending_operations, report.pending_bytes) == (True, 2, 7)
        (view,) = report.unfinished
        assert (view.resource, view.target, view.in_flight, view.queued) == ("a", target("a"), 9, 10)
        with pytest.raises(MetadataClosed):
            one.submit(write("a", 11))
        store.let_go()
        report = await one.shutdown()
        assert (report.timed_out, report.pending_operations, report.pending_bytes) == (False, 0, 0)
        assert report.unfinished == ()
        assert await one.shutdown(trio.current_time() - 1) == report
    assert store.content("a") == LoadedMetadata(10, b"ten")


async def test_runtime_writer_uses_shared_resources_and_drains_on_stop() -> None:
    store = Store()
    store.hold("a")
    async with open_runtime(RuntimeConfig(signals=False)) as context:
        child = context.component("metadata")
        one = MetadataWriter.of(child, "metadata", store=store)
        assert one.targets is context.resources.targets
        handle = one.start(child.group)
        receipts = [accepted(one.submit(write(name, 1, b"12345"))) for name in "ab"]
        await store.until_begun("a", 1)
        receipts.append(accepted(one.submit(write("a", 2, b"67"))))
        assert context.budget.snapshot().current_bytes == 12
        (task,) = context.resources.lanes.running_closures()
        assert task.lane == "metadata_io"
        child.group.close()
        store.let_go()
        assert [await receipt.durable() for receipt in receipts] == [1, 1, 2]
        await handle.wait()
        assert context.budget.snapshot().current_bytes == 0
        with pytest.raises(LaneClosed):
            MetadataWriter.of(child, "late")
    assert store.begun == [("a", 1), ("b", 1), ("a", 2)]
    assert context.runtime.report is not None
    assert context.runtime.report.is_healthy()


async def test_write_waiting_for_a_lane_slot_completes_after_stop() -> None:
    store = Store()
    gate = Event()
    async with open_runtime(RuntimeConfig(signals=False, parallelism=2)) as context:
        child = context.component("metadata")
        lane = context.lanes.metadata_io
        async with trio.open_nursery() as nursery:
            for _ in range(4):
                nursery.start_soon(lane.run, gate.wait, 20)
            await eventually(lambda: context.resources.lanes.blocking_still_running == 4)
            one = MetadataWriter.of(child, "metadata", store=store)
            one.start(child.group)
            receipt = accepted(one.submit(write("a", 1)))
            await wait_all_tasks_blocked()
            child.group.close()
            await wait_all_tasks_blocked()
            assert (store.begun, receipt.outcome) == ([], None)
            gate.set()
            assert await receipt.durable() == 1


async def test_give_up_fails_unstarted_writes_and_stops_the_writer() -> None:
    store = Store()
    store.hold("a")
    one = writer(store)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.run)
        first = accepted(one.submit(write("a", 1)))
        await store.until_begun("a", 1)
        second, other = accepted(one.submit(write("a", 2))), accepted(one.submit(write("b", 1)))
        older = accepted(one.submit(write("a", 1)))
        assert one.give_up() == 2
        assert one.give_up() == 0
        with pytest.raises(MetadataWriteFailed):
            await second.durable()
        assert other.outcome == FailedBeforeCommit(1, "never begun")
        assert (first.outcome, older.outcome) == (None, None)
        store.let_go()
    assert (first.outcome, older.outcome) == (Durable(1), Durable(1))
    assert store.begun == [("a", 1)]
    assert one.snapshot().pending_bytes == 0
