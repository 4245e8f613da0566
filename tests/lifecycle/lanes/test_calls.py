"""Resource lifetime, reporting and result delivery of lane calls."""

import logging
import threading
import weakref
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager
from contextvars import ContextVar
from functools import partial
from math import inf, nan

import attrs
import pytest
import trio
import trio.testing

from actors.testing import eventually
from lifecycle import (
    ContractViolation,
    Lane,
    LaneClosed,
    LanePolicy,
    LaneQueueTimedOut,
    LaneRefusal,
    Lanes,
    LaneSettings,
    LaneTaskTimedOut,
    LeaseExpired,
    RuntimeConfig,
    ServiceContext,
    ShutdownReport,
    open_runtime,
)
from lifecycle._lanes._draining import DrainingLane
from tests.lifecycle._task_functions import LONG, BlockedCall

ONE = LanePolicy(max_concurrency=1, max_queue=1, queue_timeout=LONG, task_timeout=LONG)
CONFIG = RuntimeConfig(signals=False, lanes=LaneSettings.uniform(ONE, 3), memory_limit=1 << 20, shutdown_within=LONG)

request: ContextVar[str] = ContextVar("request", default="none")


@asynccontextmanager
async def runtime() -> AsyncGenerator[tuple[ServiceContext, trio.Nursery]]:
    async with open_runtime(CONFIG) as context, trio.open_nursery() as nursery:
        yield context, nursery


class Value:
    """A call argument that records in `order` when it is finalized, and what is still held then."""


# -- after the caller stops waiting


@pytest.mark.row("runtime:R79")
async def test_abandoned_call_releases_arguments_then_slot_then_record(gate: BlockedCall) -> None:
    seen: list[tuple[int, int]] = []
    async with runtime() as (context, nursery):
        lane = context.lanes.storage_io
        value = Value()
        # Runs in the worker thread when the last reference is dropped.
        weakref.finalize(value, lambda: seen.append((lane.snapshot().lane_running, len(lane.snapshot().tasks))))
        with pytest.raises(LaneTaskTimedOut):
            await lane.run(gate, value, task_timeout=0.5, name="late")
        del value
        await gate.until_began()
        assert seen == []
        nursery.start_soon(lane.run, BlockedCall.__repr__, gate)
        await eventually(lambda: lane.snapshot().queued == 1, within=LONG)
        gate.go.set()
        await eventually(lambda: lane.snapshot().lane_running == 0, within=LONG)
        assert seen == [(1, 2)]


@pytest.mark.row("runtime:R79")
async def test_arguments_are_released_in_the_worker_thread() -> None:
    gone: list[tuple[int, int]] = []

    def value(lane: Lane) -> Value:
        made = Value()
        weakref.finalize(made, lambda: gone.append((threading.get_ident(), lane.snapshot().lane_running)))
        return made

    async with runtime() as (context, _):
        lane = context.lanes.storage_io
        await lane.run(id, value(lane))
        ((thread, running),) = gone
        assert thread != threading.get_ident()
        assert running == 1


async def test_abandoned_call_that_fails_is_logged_and_released(
    gate: BlockedCall, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(value: Value) -> None:
        gate()
        raise ValueError("planted")

    async with runtime() as (context, _):
        lane = context.lanes.storage_io
        with pytest.raises(LaneTaskTimedOut):
            await lane.run(fail, Value(), task_timeout=0.5)
        gate.go.set()
        await eventually(lambda: lane.snapshot().lane_running == 0, within=LONG)
        messages = [record.getMessage() for record in caplog.records]
        assert messages == ["lane storage_io: fail failed after its caller had stopped waiting"]
        assert lane.snapshot().failed == 1
        # Captured log records would keep the exception's frames alive.
        with caplog.at_level(logging.CRITICAL, "tenure.lifecycle"):
            value = Value()
            gone = weakref.ref(value)
            gate.go.clear()
            with pytest.raises(LaneTaskTimedOut):
                await lane.run(fail, value, task_timeout=0.5)
            del value
            gate.go.set()
            await eventually(lambda: lane.snapshot().lane_running == 0, within=LONG)
            assert gone() is None


@pytest.mark.row("runtime:R80")
async def test_unstarted_call_releases_its_arguments(gate: BlockedCall) -> None:
    async with runtime() as (context, nursery):
        lane = context.lanes.storage_io
        nursery.start_soon(lane.run, gate)
        await gate.until_began()
        value = Value()
        gone = weakref.ref(value)
        with pytest.raises(LaneQueueTimedOut):
            await lane.run(id, value, queue_timeout=0.01)
        del value
        assert gone() is None
        gate.go.set()


@pytest.mark.row("runtime:R79")
async def test_report_includes_the_stack_of_a_stuck_call(gate: BlockedCall) -> None:
    async with runtime() as (context, _):
        lanes = context.lanes.shared
        with pytest.raises(LaneTaskTimedOut) as caught:
            await context.lanes.cpu.run(gate, name="stuck", task_timeout=0.5)
        assert caught.value.still_running
        await gate.until_began()
        (call,) = lanes.running_closures()
        assert (call.name, call.lane, call.state) == ("stuck", "cpu", "timed_out_still_running")
        assert call.elapsed >= 0.01
        assert "_task_functions.py" in call.stack[-1]
        assert "BlockedCall.__call__" in call.stack[-1]
        assert lanes.blocking_still_running == context.lanes.cpu.snapshot().blocking_still_running == 1
        report = ShutdownReport("part", blocking=lanes.running_closures())
        assert not report.is_healthy()
        assert "BlockedCall.__call__" in report.render()
        with trio.move_on_after(0.01) as waited:
            await lanes.wait_idle()
        assert waited.cancelled_caught
        gate.go.set()
        with trio.fail_after(LONG):
            await lanes.wait_idle()
        assert lanes.running_closures() == ()
        assert ShutdownReport("part", blocking=lanes.running_closures()).is_healthy()


async def test_call_into_the_threading_module_is_not_hidden_as_an_internal_frame() -> None:
    go = threading.Event()
    async with runtime() as (context, _):
        with pytest.raises(LaneTaskTimedOut):
            await context.lanes.cpu.run(go.wait, LONG, task_timeout=0.5)
        await eventually(lambda: "Event.wait" in str(context.lanes.shared.running_closures()[0].stack), within=LONG)
        go.set()


async def test_task_stack_includes_the_frames_of_its_worker_thread(gate: BlockedCall) -> None:
    async with runtime() as (context, _):
        context.group.spawn(context.lanes.storage_io.run, gate, name="caller")
        await gate.until_began()
        (task,) = [task for task in context.group.report().remaining if task.path == "/caller"]
        assert "in thread 'storage_io:BlockedCall'" in task.stack or any("in thread" in line for line in task.stack)
        assert "BlockedCall.__call__" in task.stack[-1]
        gate.go.set()


async def test_queued_call_is_tracked_but_not_running(gate: BlockedCall) -> None:
    async with runtime() as (context, nursery):
        lanes = context.lanes.shared
        nursery.start_soon(context.lanes.storage_io.run, gate)
        await gate.until_began()
        nursery.start_soon(context.lanes.storage_io.run, id, 1)
        await eventually(lambda: len(context.lanes.storage_io.snapshot().tasks) == 2, within=LONG)
        waiting = context.lanes.storage_io.snapshot().tasks[1]
        assert (waiting.name, waiting.state) == ("id", "queued")
        assert [call.state for call in lanes.running_closures()] == ["running"]
        assert lanes.snapshot().lane("storage_io").oldest_queue_wait >= 0
        gate.go.set()


async def test_call_that_outlives_the_trio_run_is_tracked_until_it_returns(gate: BlockedCall) -> None:
    left: list[Lanes] = []

    async def program() -> None:
        shared = Lanes(LaneSettings.uniform(ONE, 3))  # separate lanes, because the runtime waits for its own
        left.append(shared)
        async with open_runtime(CONFIG) as context:
            with pytest.raises(LaneTaskTimedOut):
                await shared.bind(context.group).storage_io.run(gate, task_timeout=0.5, name="stuck")

    await trio.to_thread.run_sync(trio.run, program)
    await gate.until_began()
    shared = left[0]
    (call,) = shared.running_closures()
    assert (call.name, call.state) == ("stuck", "timed_out_still_running")
    assert 0 <= call.elapsed <= LONG  # although its Trio clock no longer exists
    assert "BlockedCall.__call__" in call.stack[-1]
    assert shared.snapshot().blocking_still_running == 1
    gate.go.set()
    await eventually(lambda: shared.running_closures() == (), within=LONG)
    assert shared.blocking_still_running == shared.snapshot().blocking_still_running == 0


# -- calls


async def test_call_inherits_the_context_variables_of_its_caller() -> None:
    async with runtime() as (context, _):
        request.set("abc")
        assert await context.lanes.storage_io.run(request.get) == "abc"


async def test_an_async_function_is_refused() -> None:
    async with runtime() as (context, _):
        with pytest.raises(TypeError, match="async"):
            await context.lanes.storage_io.run(trio.sleep, 0)  # type: ignore[unused-coroutine]
        assert context.lanes.storage_io.snapshot().lane_running == 0


async def test_successful_call_is_logged_only_if_slow(gate: BlockedCall, caplog: pytest.LogCaptureFixture) -> None:
    def fail() -> None:
        raise ValueError("planted")

    lanes = Lanes(LaneSettings.uniform(attrs.evolve(ONE, warn_after=1e-9), 3))
    calm = Lanes(LaneSettings.uniform(ONE, 3))
    async with runtime() as (context, _):
        gate.go.set()
        assert await calm.bind(context.group).cpu.run(gate) == "done"
        with pytest.raises(ValueError, match="planted"):
            await lanes.bind(context.group).cpu.run(fail)
        assert caplog.records == []
        assert await lanes.bind(context.group).cpu.run(gate, name="slow") == "done"
        (record,) = caplog.records
        assert record.levelno == logging.WARNING
        assert "lane cpu: slow took" in record.getMessage()


@pytest.mark.parametrize("times", [(0, 1, inf), (1, -1, inf), (1, 1, nan), (1, nan, inf)])
async def test_invalid_timeouts_are_rejected(times: tuple[float, float, float]) -> None:
    queue, task, deadline = times
    async with runtime() as (context, _):
        with pytest.raises(ContractViolation, match="Invalid use of lane"):
            await context.lanes.cpu.run(id, 1, queue_timeout=queue, task_timeout=task, deadline=deadline)
        assert context.lanes.cpu.snapshot().tasks == ()


@pytest.mark.row("runtime:R81")
async def test_deadline_limits_queue_and_run_time_and_is_named_in_the_error(gate: BlockedCall) -> None:
    async with runtime() as (context, _):
        lane = context.lanes.storage_io
        with pytest.raises(LaneTaskTimedOut) as running:
            await lane.run(gate, deadline=trio.current_time() + 0.01)
        assert running.value.by_deadline
        with pytest.raises(LaneQueueTimedOut) as waiting:
            await lane.run(gate, deadline=trio.current_time() + 0.01)
        assert waiting.value.by_deadline
        with pytest.raises(LaneQueueTimedOut) as own:
            await lane.run(gate, queue_timeout=0.01, deadline=trio.current_time() + LONG)
        assert not own.value.by_deadline
        now = lane.snapshot()
        assert (now.timed_out_running, now.timed_out_queued, now.rejected) == (1, 2, 0)
        gate.go.set()


async def test_a_cancelled_caller_starts_nothing() -> None:
    ran: list[int] = []
    async with runtime() as (context, _):
        with trio.CancelScope() as scope:
            scope.cancel()
            await context.lanes.storage_io.run(ran.append, 1)
        assert scope.cancelled_caught
        assert context.lanes.storage_io.snapshot().lane_running == 0
        assert await context.lanes.storage_io.run(len, "ab") == 2
    assert ran == []


@pytest.mark.row("runtime:R78")
@pytest.mark.row("runtime:R84")
@pytest.mark.parametrize("how", ["grant then time", "grant then deadline", "grant then stop", "grant then cancel"])
async def test_races_between_slot_grant_and_task_resume(
    gate: BlockedCall, how: str, mock_clock: trio.testing.MockClock
) -> None:
    """A slot is granted, but a timeout, scope stop or cancellation occurs before the waiter is scheduled."""
    mock_clock.rate = 1  # runs in real time, and can also jump
    ran: list[str] = []
    ends: list[str] = []
    async with runtime() as (context, nursery):
        shared = context.lanes.shared
        part = context.component("part")
        lane = part.lanes.storage_io
        scope = trio.CancelScope()

        async def waiter() -> None:
            try:
                with scope:
                    deadline = trio.current_time() + LONG if how == "grant then deadline" else inf
                    await lane.run(ran.append, "waiter", queue_timeout=LONG, deadline=deadline)
                    ends.append("ran")
                if scope.cancelled_caught:
                    ends.append("cancelled")
            except LaneClosed:
                ends.append("closed")
            except LaneQueueTimedOut as exc:
                assert exc.by_deadline
                ends.append("too late")

        nursery.start_soon(partial(context.lanes.storage_io.run, gate, task_timeout=inf))
        await gate.until_began()
        nursery.start_soon(waiter)
        await eventually(lambda: lane.snapshot().queued == 1, within=LONG)
        pool = lane.pool_
        holder, waiting = tuple(pool.calls)
        # Simulate the thread returning in the same scheduler step as the next event.
        pool.release(holder)
        assert waiting.ticket_state == "holding"
        if how == "grant then stop":
            part.group.cancel()
        elif how == "grant then cancel":
            scope.cancel()
        else:
            mock_clock.jump(2 * LONG)
        await eventually(lambda: len(ends) == 1, within=LONG)
        gate.go.set()
        await eventually(lambda: shared.snapshot().running == 0, within=LONG)
        assert await context.lanes.storage_io.run(len, "ab") == 2
    expected = {
        "grant then time": "ran",
        "grant then deadline": "too late",
        "grant then stop": "closed",
        "grant then cancel": "cancelled",
    }
    assert ends == [expected[how]]
    assert ran == (["waiter"] if how == "grant then time" else [])


# -- drain leases


@pytest.mark.row("runtime:R85")
async def test_drain_lease_waits_for_queue_space_freed_by_close(gate: BlockedCall) -> None:
    async with runtime() as (context, nursery):
        part = context.component("part")
        lane = part.lanes.storage_io
        other = context.component("other")
        lease = DrainingLane(other, other.lanes.storage_io, 1)
        other.group.cancel()
        ran: list[str] = []
        refused: list[str] = []

        async def normal() -> None:
            try:
                await lane.run(ran.append, "normal")
            except LaneClosed:
                refused.append("normal")

        async def final() -> None:
            await lease(ran.append, "final")

        nursery.start_soon(context.lanes.storage_io.run, gate)
        await gate.until_began()
        nursery.start_soon(normal)  # fills the one-entry queue
        await eventually(lambda: lane.snapshot().queued == 1, within=LONG)
        nursery.start_soon(final)
        await eventually(lambda: lane.snapshot().queued == 2, within=LONG)
        part.group.cancel()
        await eventually(lambda: refused == ["normal"], within=LONG)
        assert lane.snapshot().queued == 1
        gate.go.set()
        await eventually(lambda: ran == ["final"], within=LONG)


@pytest.mark.row("runtime:R85")
async def test_drain_lease_allowance_is_shared_and_refunded_for_unstarted_calls(gate: BlockedCall) -> None:
    async with runtime() as (context, nursery):
        lane, part = context.lanes.storage_io, context.component("part")
        lease = DrainingLane(part, part.lanes.storage_io, 2)
        part.group.cancel()
        nursery.start_soon(lane.run, gate)
        await gate.until_began()
        scope = trio.CancelScope()

        async def gives_up() -> None:
            with scope:
                await lease(id, 0)

        nursery.start_soon(gives_up)
        nursery.start_soon(lease, id, 1)
        await eventually(lambda: lane.snapshot().queued == 2, within=LONG)
        with pytest.raises(LaneRefusal, match="used up its last 2 calls"):
            await lease(id, 2)
        scope.cancel()
        await trio.testing.wait_all_tasks_blocked()
        gate.go.set()
        assert await lease(len, "abc") == 3
        with pytest.raises(LaneRefusal, match="used up its last 2 calls"):
            await lease(id, 4)


@pytest.mark.row("runtime:R85")
async def test_call_that_is_queued_at_the_stop_continues_on_the_drain_lease(gate: BlockedCall) -> None:
    ran: list[int] = []
    async with runtime() as (context, nursery):
        lane, part = context.lanes.storage_io, context.component("part")
        nursery.start_soon(lane.run, gate)
        await gate.until_began()
        nursery.start_soon(DrainingLane(part, part.lanes.storage_io, 1), ran.append, 1)
        await eventually(lambda: lane.snapshot().queued == 1, within=LONG)
        part.group.cancel()
        gate.go.set()
    assert ran == [1]


@pytest.mark.row("runtime:R85")
async def test_shutdown_deadline_ends_the_calls_of_a_drain_lease(gate: BlockedCall) -> None:
    async with runtime() as (context, nursery):
        part = context.component("part")
        lease = DrainingLane(part, part.lanes.storage_io, 3)
        part.group.cancel()
        ends: list[Exception] = []

        async def final() -> None:
            with trio.CancelScope(shield=True):
                for _ in range(2):  # one running, one queued
                    try:
                        await lease(gate)
                    except (LaneTaskTimedOut, LaneQueueTimedOut, LeaseExpired) as exc:
                        ends.append(exc)

        nursery.start_soon(final)
        await gate.until_began()
        part.group.freeze(0.0, "test")  # expires immediately
        await eventually(lambda: len(ends) == 2, within=LONG)
        assert isinstance(ends[0], LaneTaskTimedOut)
        assert ends[0].by_deadline
        assert isinstance(ends[1], LeaseExpired)
        gate.go.set()


async def test_queued_calls_leak_no_scope_subscriptions(gate: BlockedCall) -> None:
    async with runtime() as (context, nursery):
        part = context.component("part")
        nursery.start_soon(context.lanes.storage_io.run, gate)
        await gate.until_began()
        for _ in range(3):
            with pytest.raises(LaneQueueTimedOut):
                await part.lanes.storage_io.run(id, 1, queue_timeout=0.001)
        assert not part.group._at_stop
        gate.go.set()


# -- cross-thread calls


def in_thread(call: Callable[[], object]) -> list[object]:
    """Run `call` in a non-Trio thread, and return a list that receives its outcome."""
    ends: list[object] = []

    def run() -> None:
        try:
            ends.append(call())
        except Exception as exc:
            ends.append(exc)

    threading.Thread(target=run, daemon=True).start()
    return ends


@pytest.mark.row("runtime:R86")
async def test_cross_thread_call_propagates_errors_without_poisoning_the_scope() -> None:
    def fail() -> None:
        raise ValueError("planted")

    async with runtime() as (context, _):
        lane = context.lanes.cpu
        ends = in_thread(lambda: lane.call_from_thread(fail))
        await eventually(lambda: len(ends) == 1, within=LONG)
        assert repr(ends[0]) == "ValueError('planted')"
        assert context.group.state == "open"
        assert context.lanes.cpu.snapshot().failed == 1


@pytest.mark.row("runtime:R86")
async def test_cross_thread_caller_sees_scope_close_or_cancellation(gate: BlockedCall) -> None:
    async with runtime() as (context, _):
        part = context.component("part")
        lane = part.lanes.storage_io
        running = in_thread(lambda: lane.call_from_thread(gate))
        await gate.until_began()
        waiting = in_thread(lambda: lane.call_from_thread(id, 1))
        await eventually(lambda: lane.snapshot().queued == 1, within=LONG)
        part.group.close()
        await eventually(lambda: len(waiting) == 1, within=LONG)
        assert isinstance(waiting[0], LaneClosed)
        assert running == []
        part.group.close("kill")
        await eventually(lambda: len(running) == 1, within=LONG)
        assert isinstance(running[0], LaneRefusal)
        assert str(running[0]).endswith("was cancelled. Its outcome is unknown.")
        assert lane.snapshot().timed_out_still_running == 1
        late = in_thread(lambda: lane.call_from_thread(id, 1))
        await eventually(lambda: len(late) == 1, within=LONG)
        assert isinstance(late[0], LaneClosed)
        gate.go.set()


@pytest.mark.row("runtime:R86")
async def test_cross_thread_call_respects_its_timeout(gate: BlockedCall) -> None:
    async with runtime() as (context, _):
        lane = context.lanes.cpu
        ends = in_thread(lambda: lane.call_from_thread(gate, within=0.01))
        await eventually(lambda: len(ends) == 1, within=LONG)
        assert isinstance(ends[0], LaneTaskTimedOut)
        assert ends[0].by_deadline
        gate.go.set()


@pytest.mark.row("runtime:R86")
async def test_cancellation_from_another_trio_run_withdraws_a_queued_call(gate: BlockedCall) -> None:
    ran: list[int] = []
    async with runtime() as (context, nursery):
        lane = context.lanes.storage_io
        nursery.start_soon(lane.run, gate)
        await gate.until_began()

        async def elsewhere() -> str:
            with trio.move_on_after(LONG) as scope:
                async with trio.open_nursery() as inner:

                    async def cancel_when_queued() -> None:
                        await eventually(lambda: lane.snapshot().queued == 1, within=LONG)
                        scope.cancel()

                    inner.start_soon(cancel_when_queued)
                    await lane.run(ran.append, 1)
            return "cancelled" if scope.cancelled_caught else "ran"

        assert await trio.to_thread.run_sync(trio.run, elsewhere) == "cancelled"
        await eventually(lambda: lane.snapshot().queued == 0, within=LONG)
        gate.go.set()
    assert ran == []


@pytest.mark.row("runtime:R86")
async def test_unused_lanes_have_no_owner() -> None:
    async with runtime() as (context, _):
        lane = Lanes(LaneSettings()).bind(context.group).cpu
        ends = in_thread(lambda: lane.call_from_thread(id, 1))
        await eventually(lambda: len(ends) == 1, within=LONG)
        assert isinstance(ends[0], LaneRefusal)
        assert "the Trio event loop that owns it is not running" in str(ends[0])


# -- isolated lanes


@pytest.mark.row("runtime:R87")
async def test_isolated_lane_stops_with_its_scope_and_appears_in_the_report(gate: BlockedCall) -> None:
    async with runtime() as (context, _):
        owner = context.component("owner")
        lane = owner.lanes.isolated("own", ONE)
        with pytest.raises(LaneTaskTimedOut):
            await lane.run(gate, name="stuck", task_timeout=0.5)
        shared = context.lanes.shared
        assert [call.name for call in shared.running_closures()] == ["stuck"]
        assert [shot.lane for shot in shared.snapshot().isolated] == ["own"]
        assert shared.snapshot().isolated[0].lane_reserved == ONE.max_concurrency
        with pytest.raises(LaneQueueTimedOut):  # the only slot is busy
            await lane.run(id, 1, queue_timeout=0.01)
        owner.group.close()
        with pytest.raises(LaneClosed):
            await lane.run(id, 1)
        gate.go.set()
        with trio.fail_after(LONG):
            await shared.wait_idle()
        assert shared.running_closures() == ()
        assert shared.snapshot().isolated == ()


@pytest.mark.row("runtime:R87")
async def test_failed_call_leaks_nothing_in_an_isolated_lane() -> None:
    def fail() -> None:
        raise ValueError("planted")

    async with runtime() as (context, _):
        lane = context.lanes.isolated("own", ONE)
        for _ in range(2):
            with pytest.raises(ValueError, match="planted"):
                await lane.run(fail)
        end = await lane.shutdown(trio.current_time() + LONG)
        assert (end.completed, end.pending, end.snapshot.tasks) == (True, 0, ())
