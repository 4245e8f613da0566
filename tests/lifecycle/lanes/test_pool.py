"""Lanes with real threads. Calls block until released, so the tests do not depend on thread timing."""

import threading
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager
from math import inf
from typing import Any

import attrs
import pytest
import trio
import trio.testing
from trio.testing import wait_all_tasks_blocked

from actors.testing import eventually
from lifecycle import (
    ContractViolation,
    Lane,
    LaneClosed,
    LaneFull,
    LanePolicy,
    LaneQueueTimedOut,
    LaneRefusal,
    LaneSettings,
    LaneTaskTimedOut,
    RuntimeConfig,
    ServiceContext,
    open_runtime,
)
from lifecycle._lanes._admission import LaneAdmission, LaneTicket
from lifecycle._lanes._draining import DrainingLane
from tests.lifecycle._task_functions import BlockedCall

LONG = 60.0
ONE = LanePolicy(max_concurrency=1, max_queue=8, queue_timeout=LONG, task_timeout=LONG)
CONFIG = RuntimeConfig(signals=False, lanes=LaneSettings.uniform(ONE, 3), memory_limit=1 << 20, shutdown_within=LONG)


class BlockedCalls:
    """Callables that record their start order and block until released."""

    def __init__(self) -> None:
        self.began: list[str] = []
        self.active = 0
        self.most = 0
        self._lock = threading.Lock()
        self._gates: dict[str, threading.Event] = {}
        self._open = False

    def closure(self, name: str) -> Callable[[], str]:
        gate = self._gates.setdefault(name, threading.Event())

        def run() -> str:
            with self._lock:
                self.began.append(name)
                self.active += 1
                self.most = max(self.most, self.active)
            try:
                if not self._open:
                    gate.wait(LONG)
            finally:
                with self._lock:
                    self.active -= 1
            return name

        return run

    def release(self, *names: str) -> None:
        for name in names:
            self._gates[name].set()

    def release_all(self) -> None:
        self._open = True
        for gate in self._gates.values():
            gate.set()

    async def until(self, *names: str) -> None:
        """Wait until the named calls have started next, in this order."""
        await eventually(lambda: self.began[-len(names) :] == list(names), within=LONG)


@asynccontextmanager
async def lanes(gates: BlockedCalls, settings: LaneSettings) -> AsyncGenerator[tuple[ServiceContext, trio.Nursery]]:
    """Yield a runtime and a nursery for callers. Always release blocked calls on exit."""
    async with open_runtime(attrs.evolve(CONFIG, lanes=settings)) as context:
        try:
            async with trio.open_nursery() as nursery:
                yield context, nursery
                gates.release_all()
        finally:
            gates.release_all()


def settings(capacity: int = 3, **policies: LanePolicy) -> LaneSettings:
    return attrs.evolve(LaneSettings.uniform(ONE, capacity), **policies)  # type: ignore[arg-type]


@asynccontextmanager
async def gated(gate: BlockedCall) -> AsyncGenerator[tuple[ServiceContext, trio.Nursery]]:
    """Like `lanes`, for a test with a single blocked call."""
    async with lanes(BlockedCalls(), settings()) as opened:
        try:
            yield opened
        finally:
            gate.go.set()


async def queued(lane: Lane, count: int) -> None:
    await eventually(lambda: lane.snapshot().queued == count, within=LONG)


# -- thread limits


@pytest.mark.row("runtime:R5")
@pytest.mark.parametrize(("capacity", "threads"), [(6, 8), (32, 36), (128, 144)])
def test_thread_limit_exceeds_lane_capacity(capacity: int, threads: int) -> None:
    assert LaneSettings(capacity=capacity).threads == threads


@pytest.mark.row("runtime:R5")
async def test_non_lane_calls_get_threads_when_all_slots_are_stuck() -> None:
    gates = BlockedCalls()
    async with lanes(gates, settings()) as (context, nursery):
        for name in ("storage_io", "metadata_io", "cpu"):
            nursery.start_soon(getattr(context.lanes, name).run, gates.closure(name))
        await eventually(lambda: gates.active == 3, within=LONG)
        shared = context.lanes.shared
        assert shared.snapshot().available == 0
        with trio.fail_after(LONG):
            assert await trio.to_thread.run_sync(lambda: 1, limiter=shared.headroom) == 1
            assert await trio.to_thread.run_sync(lambda: 2) == 2
        assert shared.headroom.total_tokens == shared.settings.spare_threads == 2


@pytest.mark.row("runtime:R74")
async def test_concurrency_and_queue_limits_are_enforced() -> None:
    gates = BlockedCalls()
    policy = attrs.evolve(ONE, max_queue=2)
    results: list[str] = []
    async with lanes(gates, settings(storage_io=policy)) as (context, nursery):
        lane = context.lanes.storage_io

        async def call(name: str) -> None:
            results.append(await lane.run(gates.closure(name), name=name))

        for place, name in enumerate("abc"):
            nursery.start_soon(call, name)
            await eventually(lambda: len(gates.began) == 1, within=LONG)
            await queued(lane, place)
        with pytest.raises(LaneFull) as caught:
            await lane.run(gates.closure("d"), name="d")
        assert (caught.value.lane, caught.value.call, caught.value.depth) == ("storage_io", "d", 2)
        now = lane.snapshot()
        assert (now.running, now.queued, now.rejected) == (1, 2, 1)
        gates.release_all()
    assert results == gates.began == ["a", "b", "c"]
    assert gates.most == 1


@pytest.mark.row("runtime:R75")
async def test_lane_below_its_reservation_has_priority_over_a_borrower() -> None:
    gates = BlockedCalls()
    greedy = attrs.evolve(ONE, max_concurrency=3)
    async with lanes(gates, settings(3, storage_io=greedy)) as (context, nursery):
        storage, cpu = context.lanes.storage_io, context.lanes.cpu
        for name in ("a1", "a2", "a3"):
            nursery.start_soon(storage.run, gates.closure(name))
        await eventually(lambda: gates.active == 3, within=LONG)
        assert storage.snapshot().lane_borrowed == 2
        nursery.start_soon(storage.run, gates.closure("a4"))
        await queued(storage, 1)
        nursery.start_soon(cpu.run, gates.closure("b1"))
        await queued(cpu, 1)
        gates.release("a1")
        await gates.until("b1")  # though a4 came first
        assert storage.snapshot().queued == 1
        gates.release("a2")
        await gates.until("b1", "a4")


@pytest.mark.row("runtime:R76")
async def test_new_call_with_a_short_timeout_does_not_overtake_waiters() -> None:
    gates = BlockedCalls()
    async with lanes(gates, settings()) as (context, nursery):
        lane = context.lanes.storage_io
        nursery.start_soon(lane.run, gates.closure("first"))
        await gates.until("first")
        nursery.start_soon(lane.run, gates.closure("older"))
        await queued(lane, 1)
        with pytest.raises(LaneQueueTimedOut) as caught:
            await lane.run(gates.closure("hurry"), queue_timeout=0.01)
        assert not caught.value.by_deadline
        assert gates.began == ["first"]
        gates.release("first")
        await gates.until("older")
        gates.release("older")
        with pytest.raises(LaneQueueTimedOut):
            await lane.run(gates.closure("late"), deadline=trio.current_time() - 1)
    assert gates.began == ["first", "older"]


@pytest.mark.row("runtime:R77")
async def test_one_release_admits_exactly_one_waiter() -> None:
    gates = BlockedCalls()
    async with lanes(gates, settings()) as (context, nursery):
        lane = context.lanes.storage_io
        for place, name in enumerate(("held", "w1", "w2", "w3")):
            nursery.start_soon(lane.run, gates.closure(name))
            await eventually(lambda: len(gates.began) == 1, within=LONG)
            await queued(lane, place)
        gates.release("held")
        await gates.until("w1")
        await trio.testing.wait_all_tasks_blocked(0.01)
        assert (lane.snapshot().queued, lane.snapshot().running, gates.most) == (2, 1, 1)
    assert gates.began == ["held", "w1", "w2", "w3"]


@pytest.mark.row("runtime:R77")
@pytest.mark.row("runtime:R78")
def test_slot_granted_to_a_departed_waiter_passes_to_the_next() -> None:
    admission = LaneAdmission(3, [ONE] * 3)
    tickets = [LaneTicket(0) for _ in range(4)]
    assert [admission.offer(ticket, now) for now, ticket in enumerate(tickets)] == ["holding"] + ["queued"] * 3
    assert admission.leave(tickets[0]) is tickets[1]  # the first of three waiters
    assert [ticket.ticket_state for ticket in tickets] == ["outside", "holding", "queued", "queued"]
    assert admission.leave(tickets[1]) is tickets[2]  # cancelled before it was scheduled
    assert admission.leave(tickets[3]) is None
    assert admission.running == 1
    assert admission.leave(tickets[2]) is None
    assert admission.running == 0


@pytest.mark.row("runtime:R78")
@pytest.mark.parametrize("how", ["cancel", "close"])
async def test_unclaimed_slot_passes_to_the_next_waiter(gate: BlockedCall, how: str) -> None:
    ran: list[str] = []
    async with gated(gate) as (context, nursery):
        lane, part = context.lanes.storage_io, context.component("part")
        scope = trio.CancelScope()

        async def gone() -> None:
            with scope:
                try:
                    await part.lanes.storage_io.run(ran.append, "gone")
                except LaneClosed:
                    ran.append("refused")

        nursery.start_soon(lane.run, gate)
        await gate.until_began()
        nursery.start_soon(gone)
        await queued(lane, 1)
        nursery.start_soon(lane.run, ran.append, "next")
        await queued(lane, 2)
        holder, first, _ = tuple(lane.pool_.calls)
        lane.pool_.release(holder)  # as when the thread has returned, in one step with what follows
        assert first.ticket_state == "holding"
        if how == "cancel":
            scope.cancel()
        else:
            part.group.cancel()
        await eventually(lambda: "next" in ran, within=LONG)
        gate.go.set()
        await eventually(lambda: lane.snapshot().lane_running == 0, within=LONG)
        assert ran == (["next"] if how == "cancel" else ["refused", "next"])
        assert context.lanes.shared.snapshot().running == 0


@pytest.mark.row("runtime:R79")
async def test_timed_out_call_holds_its_slot_until_the_thread_returns() -> None:
    gates = BlockedCalls()
    async with lanes(gates, settings()) as (context, nursery):
        lane = context.lanes.storage_io
        with pytest.raises(LaneTaskTimedOut) as caught:
            await lane.run(gates.closure("stuck"), name="stuck", task_timeout=0.5)
        assert caught.value.still_running
        await gates.until("stuck")
        now = lane.snapshot()
        assert (now.running, now.timed_out_still_running, now.lane_running) == (0, 1, 1)
        assert [(task.name, task.state) for task in now.tasks] == [("stuck", "timed_out_still_running")]
        (record,) = context.lanes.shared.running_closures()
        assert any("gate.wait" in line or "in run" in line or "closure" in line for line in record.stack), record.stack
        assert not attrs.evolve(context.group.report(), blocking=(record,)).is_healthy()
        nursery.start_soon(lane.run, gates.closure("next"))
        await queued(lane, 1)
        assert gates.began == ["stuck"]  # the slot is busy
        gates.release("stuck")
        await gates.until("next")
        gates.release("next")
        await eventually(lambda: lane.snapshot().lane_running == 0, within=LONG)
        assert context.lanes.shared.running_closures() == ()
        assert lane.snapshot().tasks == ()


@pytest.mark.row("runtime:R79")
async def test_cancelled_call_holds_its_slot_until_the_thread_returns() -> None:
    gates = BlockedCalls()
    async with lanes(gates, settings()) as (context, nursery):
        lane = context.lanes.storage_io
        with trio.CancelScope() as scope:

            async def cancel() -> None:
                await gates.until("stuck")
                scope.cancel()

            nursery.start_soon(cancel)
            await lane.run(gates.closure("stuck"))
        assert scope.cancelled_caught
        assert lane.snapshot().timed_out_still_running == 1
        gates.release("stuck")
        await eventually(lambda: lane.snapshot().lane_running == 0, within=LONG)


@pytest.mark.row("runtime:R80")
async def test_call_cancelled_while_queued_never_runs_and_leaves_no_record() -> None:
    gates = BlockedCalls()
    async with lanes(gates, settings()) as (context, nursery):
        lane = context.lanes.storage_io
        nursery.start_soon(lane.run, gates.closure("held"))
        await gates.until("held")
        with trio.CancelScope() as scope:

            async def cancel() -> None:
                await queued(lane, 1)
                scope.cancel()

            nursery.start_soon(cancel)
            await lane.run(gates.closure("never"))
        assert scope.cancelled_caught
        now = lane.snapshot()
        assert (now.queued, [task.state for task in now.tasks]) == (0, ["running"])
        gates.release("held")
    assert gates.began == ["held"]


@pytest.mark.row("runtime:R81")
async def test_a_call_past_its_deadline_never_runs() -> None:
    gates = BlockedCalls()
    async with lanes(gates, settings()) as (context, nursery):
        lane = context.lanes.storage_io
        for deadline in (trio.current_time(), -inf):
            with pytest.raises(LaneQueueTimedOut) as caught:
                await lane.run(gates.closure("never"), deadline=deadline)
            assert caught.value.by_deadline
        nursery.start_soon(lane.run, gates.closure("held"))
        await gates.until("held")
        with pytest.raises(LaneQueueTimedOut):  # the deadline expires while the call is queued
            await lane.run(gates.closure("never"), deadline=trio.current_time() + 0.01)
        assert lane.snapshot().queued == 0
    assert gates.began == ["held"]


@pytest.mark.row("runtime:R82")
async def test_a_long_running_call_is_refused_and_leaves_no_record() -> None:
    gates = BlockedCalls()
    async with lanes(gates, settings()) as (context, _):
        for lane in (context.lanes.storage_io, context.lanes.metadata_io, context.lanes.cpu):
            with pytest.raises(ContractViolation, match="rejected the long-running call"):
                await lane.run(gates.closure("loop"), kind="long_running")
            assert (lane.snapshot().tasks, lane.snapshot().rejected) == ((), 1)
        lane, isolated = context.lanes.cpu, context.lanes.isolated("own", ONE)
        with pytest.raises(ContractViolation, match="rejected the long-running call"):
            await isolated.run(gates.closure("loop"), kind="long_running")
        with pytest.raises(ContractViolation, match="rejected the long-running call"):
            await trio.to_thread.run_sync(lambda: lane.call_from_thread(gates.closure("loop"), kind="long_running"))
        assert (lane.snapshot().rejected, isolated.snapshot().rejected) == (2, 1)
        assert lane.snapshot().tasks == isolated.snapshot().tasks == ()
    assert gates.began == []


@pytest.mark.row("runtime:R83")
@pytest.mark.parametrize("kind", [ValueError, SystemExit, KeyboardInterrupt, GeneratorExit])
async def test_exception_reaches_the_caller_and_lane_stays_usable(kind: type[BaseException]) -> None:
    def fail() -> None:
        raise kind("planted")

    async with lanes(BlockedCalls(), settings()) as (context, _):
        lane = context.lanes.storage_io
        for _ in range(3):
            with pytest.raises(kind, match="planted"):
                await lane.run(fail)
            assert (lane.snapshot().lane_running, lane.snapshot().tasks) == (0, ())
        assert await lane.run(lambda: 7) == 7
        assert (lane.snapshot().failed, lane.snapshot().completed) == (3 if kind is ValueError else 0, 1)


# -- scopes


@pytest.mark.row("runtime:R84")
@pytest.mark.parametrize("waiter", ["/one", "/one/below"])
async def test_closing_a_scope_rejects_its_calls_and_waiters_and_spares_siblings(waiter: str) -> None:
    gates = BlockedCalls()
    async with lanes(gates, settings()) as (context, nursery):
        one, two = context.component("one"), context.component("two")
        scope = one if waiter == "/one" else one.component("below")
        refused: list[LaneClosed] = []

        async def waits() -> None:
            with pytest.raises(LaneClosed) as caught:
                await scope.lanes.storage_io.run(gates.closure("never"))
            refused.append(caught.value)

        nursery.start_soon(one.lanes.storage_io.run, gates.closure("held"))
        await gates.until("held")
        nursery.start_soon(waits)
        await queued(one.lanes.storage_io, 1)
        nursery.start_soon(two.lanes.storage_io.run, gates.closure("sibling"))
        await queued(one.lanes.storage_io, 2)
        one.group.close()
        await eventually(lambda: len(refused) == 1, within=5)  # long before its timeout
        assert refused[0].scope == waiter
        with pytest.raises(LaneClosed):
            await one.lanes.storage_io.run(gates.closure("never"))
        assert gates.active == 1  # the running call continues
        gates.release("held")
        await gates.until("sibling")
        gates.release("sibling")
        assert await two.lanes.storage_io.run(lambda: 1) == 1
    assert "never" not in gates.began


@pytest.mark.row("runtime:R85")
async def test_drain_lease_allows_a_fixed_number_of_calls_after_close() -> None:
    async with lanes(BlockedCalls(), settings()) as (context, _):
        part = context.component("part")
        lane = part.lanes.metadata_io
        lease = DrainingLane(part, lane, 2)
        assert await lease(lambda: 0) == 0  # a call before the stop does not use the allowance
        part.group.cancel()
        with pytest.raises(LaneClosed):
            await lane.run(lambda: 0)
        with pytest.raises(LaneClosed):
            DrainingLane(part, lane, 1)
        assert await lease(lambda: 1) == 1
        assert await lease(lambda: 2) == 2
        with pytest.raises(LaneRefusal, match="'/part' has stopped, and has used up its last 2 calls"):
            await lease(lambda: 3)


@pytest.mark.row("runtime:R86")
async def test_cross_thread_calls_are_counted_by_the_owning_runtime() -> None:
    gates = BlockedCalls()
    threads: list[int] = []
    async with lanes(gates, settings()) as (context, _):
        lane = context.lanes.storage_io

        def from_thread() -> int:
            return lane.call_from_thread(lambda: threads.append(threading.get_ident()) or 5)

        async def elsewhere() -> int:
            return await lane.run(lambda: threads.append(threading.get_ident()) or 6)

        assert await trio.to_thread.run_sync(from_thread) == 5
        assert await trio.to_thread.run_sync(trio.run, elsewhere) == 6
        assert lane.snapshot().completed == 2  # counted by the owning runtime
        with pytest.raises(ContractViolation, match="await run"):
            lane.call_from_thread(lambda: 0)


@pytest.mark.row("runtime:R86")
async def test_cross_thread_calls_use_the_slots_of_the_owning_runtime(gate: BlockedCall) -> None:
    order: list[str] = []
    async with gated(gate) as (context, nursery):
        lane = context.lanes.storage_io

        async def elsewhere() -> str:
            return await lane.run(gate, name="foreign")

        nursery.start_soon(trio.to_thread.run_sync, trio.run, elsewhere)
        await gate.until_began()
        now = lane.snapshot()
        assert [(task.name, task.state) for task in now.tasks] == [("foreign", "running")]
        assert (now.lane_running, context.group.task_count) == (1, 1)  # a task of the scope that the lane is bound to
        nursery.start_soon(trio.to_thread.run_sync, lambda: lane.call_from_thread(order.append, "thread"))
        await queued(lane, 1)
        nursery.start_soon(lane.run, order.append, "own")
        await queued(lane, 2)
        assert order == []
        gate.go.set()
        await eventually(lambda: len(order) == 2, within=LONG)
    assert order == ["thread", "own"]


@pytest.mark.row("runtime:R86")
async def test_cross_thread_calls_are_rejected_after_the_owning_trio_run_ends() -> None:
    left: list[Any] = []
    ran: list[int] = []

    async def owner() -> None:
        async with open_runtime(CONFIG) as context:
            lane = context.lanes.storage_io
            left.extend([lane, context.lanes.isolated("own", ONE)])

    await trio.to_thread.run_sync(trio.run, owner)
    lane, isolated = left
    for each in (lane, isolated):
        with pytest.raises(LaneRefusal, match="event loop that owns it is not running"):  # from this Trio run
            await each.run(ran.append, 1)
    for each in (lane, isolated):
        with pytest.raises(LaneRefusal, match="event loop that owns it is not running"):
            await trio.to_thread.run_sync(lambda each=each: each.call_from_thread(ran.append, 1))
    assert lane.snapshot().tasks == ()
    assert ran == []


@pytest.mark.row("runtime:R86")
async def test_queued_call_never_runs_after_its_owner_exits(gate: BlockedCall) -> None:
    ran: list[int] = []
    ends: list[Exception] = []
    lanes: list[Lane] = []
    leave = threading.Event()

    async def owner() -> None:
        async with open_runtime(CONFIG) as context:
            lanes.append(context.lanes.storage_io)
            context.group.spawn(context.lanes.storage_io.run, gate)
            await trio.to_thread.run_sync(leave.wait, LONG)

    def foreign() -> None:
        try:
            lanes[0].call_from_thread(ran.append, 1)
        except LaneClosed as exc:
            ends.append(exc)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.to_thread.run_sync, trio.run, owner)
        await gate.until_began()
        nursery.start_soon(trio.to_thread.run_sync, foreign)
        await queued(lanes[0], 1)
        leave.set()
        await eventually(lambda: len(ends) == 1, within=LONG)  # although the slot is still busy
        gate.go.set()
    with pytest.raises(LaneRefusal, match="event loop that owns it is not running"):
        await lanes[0].run(ran.append, 2)
    assert ran == []


@pytest.mark.row("runtime:R87")
async def test_isolated_lane_shutdown_wakes_waiters_and_can_be_awaited_repeatedly() -> None:
    gates = BlockedCalls()
    async with lanes(gates, settings()) as (context, nursery):
        lane = context.lanes.isolated("mine", ONE)
        refused: list[str] = []

        async def waits() -> None:
            with pytest.raises(LaneClosed):
                await lane.run(gates.closure("never"))
            refused.append("never")

        nursery.start_soon(lane.run, gates.closure("held"))
        await gates.until("held")
        nursery.start_soon(waits)
        await queued(lane, 1)
        assert context.lanes.shared.snapshot().running == 0  # isolated lanes have separate capacity
        first = await lane.shutdown(trio.current_time() + 0.01)
        assert (first.completed, first.pending) == (False, 1)
        assert refused == ["never"]
        with pytest.raises(LaneClosed):
            await lane.run(lambda: 0)
        lane.stop_admission()  # again
        gates.release("held")
        second = await lane.shutdown(trio.current_time() + LONG)
        assert (second.completed, second.pending) == (True, 0)
        for shared in (context.lanes.storage_io, context.lanes.metadata_io, context.lanes.cpu):
            assert not hasattr(shared, "stop_admission")
            assert not hasattr(shared, "shutdown")
            assert await shared.run(lambda: 1) == 1
    assert gates.began == ["held"]


@pytest.mark.row("runtime:R87")
async def test_isolated_lane_shutdown_waits_for_the_thread_and_is_repeatable(gate: BlockedCall) -> None:
    ends: list[bool] = []
    async with gated(gate) as (context, nursery):
        lane = context.lanes.isolated("own", ONE)
        scope = trio.CancelScope()

        async def call() -> None:
            with scope:
                await lane.run(gate)

        async def shut() -> None:
            ends.append((await lane.shutdown(inf)).completed)

        nursery.start_soon(call)
        await gate.until_began()
        scope.cancel()  # the caller leaves while the thread keeps running
        for _ in range(2):
            nursery.start_soon(shut)
        await wait_all_tasks_blocked(0.05)
        assert (ends, lane.snapshot().timed_out_still_running) == ([], 1)
        gate.go.set()
        await eventually(lambda: len(ends) == 2, within=LONG)
        assert ends == [True, True]
        again = await lane.shutdown(-inf)
        assert (again.completed, again.pending, again.snapshot.lane_running) == (True, 0, 0)
    assert gate.runs == 1
