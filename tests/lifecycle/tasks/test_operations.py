"""Operation cancellation, outcomes and waits."""

import itertools
import random
from collections.abc import Awaitable, Callable
from math import inf, nan
from typing import Literal

import pytest
import trio
import trio.testing
from trio.testing import MockClock, wait_all_tasks_blocked

from lifecycle import (
    ContractViolation,
    GroupClosed,
    GroupPoisoned,
    Operation,
    OperationalError,
    Outcomes,
    ServiceContext,
    TaskDidNotComplete,
    TaskGroup,
    TaskHandle,
    open_runtime,
)
from lifecycle._tasks._operation import OperationEnd, OperationOutcomes
from tests._scale import scaled
from tests.lifecycle._task_functions import fail, forever, ignore_cancel, open_component

Style = Literal["service", "cancellable", "operation", "draining"]
Event = Literal["owner cancel", "operation cancel", "deadline", "shutdown"]


def spawn(
    group: TaskGroup, style: Style, operation: Operation, fn: Callable[[], Awaitable[None]] = forever
) -> TaskHandle[None]:
    if style == "service":
        return group.spawn_service(fn)
    if style == "cancellable":
        return group.spawn_cancellable(fn)
    if style == "operation":
        return group.spawn_operation(operation, fn)
    return group.spawn_draining_operation(operation, fn)


# -- cancellation sources

RUNS = None
"""The task keeps running."""

MATRIX: dict[tuple[Style, Event], str | None] = {
    ("service", "owner cancel"): RUNS,
    ("service", "operation cancel"): RUNS,
    ("service", "deadline"): RUNS,
    ("service", "shutdown"): "aborted",
    ("cancellable", "owner cancel"): "cancelled",
    ("cancellable", "operation cancel"): RUNS,
    ("cancellable", "deadline"): RUNS,
    ("cancellable", "shutdown"): "cancelled",
    ("operation", "owner cancel"): "cancelled",
    ("operation", "operation cancel"): "cancelled",
    ("operation", "deadline"): "cancelled",
    ("operation", "shutdown"): "cancelled",
    ("draining", "owner cancel"): RUNS,
    ("draining", "operation cancel"): "cancelled",
    ("draining", "deadline"): "cancelled",
    ("draining", "shutdown"): "aborted",
}

COUNTED: dict[tuple[Style, Event], OperationOutcomes] = {
    ("operation", "owner cancel"): OperationOutcomes(owner_cancelled=1),
    ("operation", "operation cancel"): OperationOutcomes(cancelled=1),
    ("operation", "deadline"): OperationOutcomes(deadline_exceeded=1),
    ("operation", "shutdown"): OperationOutcomes(owner_cancelled=1),
    ("draining", "operation cancel"): OperationOutcomes(cancelled=1),
    ("draining", "deadline"): OperationOutcomes(deadline_exceeded=1),
    ("draining", "shutdown"): OperationOutcomes(aborted=1),
}


@pytest.mark.row("runtime:R41")
@pytest.mark.parametrize(("style", "event"), MATRIX, ids=["-".join(case) for case in MATRIX])
async def test_each_spawn_style_responds_to_its_own_cancellation_sources(
    style: Style, event: Event, autojump_clock: trio.testing.MockClock
) -> None:
    async with open_runtime() as context:
        group = context.component("part").group
        operation = Operation(trio.current_time() + 5 if event == "deadline" else inf)
        task = spawn(group, style, operation)
        await trio.sleep(1)
        assert task.outcome is None
        begun = trio.current_time()
        if event == "owner cancel":
            group.cancel()
        elif event == "operation cancel":
            operation.cancel()
        elif event == "shutdown":
            await group.shutdown(10)
        with trio.move_on_after(20):
            await task.wait()
        assert task.outcome == MATRIX[style, event]
        ended = {task.outcome: 1} if task.outcome is not None else {}
        # Only tasks that were asked to stop and then hit the work deadline count as timed out.
        assert group.outcomes == Outcomes(**ended, timed_out=ended.get("aborted", 0))
        assert operation.outcomes == COUNTED.get((style, event), OperationOutcomes())
        if event == "deadline" and task.outcome is not None:
            assert trio.current_time() - begun == pytest.approx(4)
        if event == "shutdown" and task.outcome == "aborted":
            assert trio.current_time() - begun == pytest.approx(9)  # the work deadline
        if task.outcome is None:
            task.cancel()


@pytest.mark.row("runtime:R41")
@pytest.mark.row("runtime:R51")
async def test_a_draining_task_outlives_the_stop_of_its_owner_until_it_is_done(
    autojump_clock: trio.testing.MockClock,
) -> None:
    release = trio.Event()
    async with open_runtime() as context:
        group = context.component("part").group
        operation = Operation()
        task = group.spawn_draining_operation(operation, release.wait)
        group.close()
        await trio.sleep(5)
        assert task.outcome is None
        release.set()
        assert await task.wait() == "completed"
    assert operation.outcomes == OperationOutcomes(completed=1)


@pytest.mark.row("runtime:R51")
async def test_the_deadline_of_the_operation_still_ends_a_draining_task(autojump_clock: trio.testing.MockClock) -> None:
    async with open_runtime() as context:
        group = context.component("part").group
        operation = Operation(trio.current_time() + 3)
        task = group.spawn_draining_operation(operation, forever)
        group.cancel()
        assert await task.wait() == "cancelled"
        assert trio.current_time() == operation.deadline
    assert operation.outcomes == OperationOutcomes(deadline_exceeded=1)


@pytest.mark.row("runtime:R41")
async def test_stopping_group_runs_only_draining_tasks() -> None:
    ran: list[str] = []

    async def run(name: str) -> None:
        ran.append(name)

    async with open_runtime() as context:
        group = context.component("part").group
        group.cancel()
        operation = Operation()
        task = group.spawn_operation(operation, run, "operation")
        draining = group.spawn_draining_operation(operation, run, "draining")
        assert [await task.wait(), await draining.wait()] == ["cancelled", "completed"]
    assert ran == ["draining"]
    assert operation.outcomes == OperationOutcomes(owner_cancelled=1, completed=1)


@pytest.mark.row("runtime:R41")
@pytest.mark.parametrize("event", ["owner cancel", "operation cancel", "deadline", "shutdown"])
@pytest.mark.parametrize("style", ["spawn", "start_soon"])
async def test_a_plain_task_is_ended_by_a_shutdown_only(style: str, event: str, autojump_clock: MockClock) -> None:
    async with open_component() as part:
        group, operation = part.group, Operation(trio.current_time() + 5)
        (group.spawn if style == "spawn" else group.start_soon)(forever)
        bound = group.spawn_draining_operation(operation, forever)
        await wait_all_tasks_blocked()
        began = trio.current_time()
        if event == "owner cancel":
            group.cancel()
        elif event == "operation cancel":
            operation.cancel()
        elif event == "shutdown":
            report = await group.shutdown(10)
            assert trio.current_time() - began == 5 + 4  # the work deadline
            assert report.totals() == Outcomes(aborted=1, cancelled=1, timed_out=1)
            return
        await bound.wait()
        await trio.sleep(20)
        assert [record.name for record in group.records()] == ["forever"]
        assert group.outcomes == Outcomes(cancelled=1)


async def test_cancel_reaches_running_tasks_after_others_have_finished() -> None:
    async with open_runtime() as context:
        group = context.component("part").group
        operation = Operation()
        first = group.spawn_operation(operation, forever)
        second = group.spawn_operation(operation, trio.lowlevel.checkpoint)
        third = group.spawn_operation(operation, forever)
        assert await second.wait() == "completed"
        operation.cancel()
        assert [await first.wait(), await third.wait()] == ["cancelled", "cancelled"]


# -- precedence of simultaneous events

HOW: dict[str, OperationOutcomes] = {
    "owner": OperationOutcomes(owner_cancelled=1),
    "cancel": OperationOutcomes(cancelled=1),
    "deadline": OperationOutcomes(deadline_exceeded=1),
    "completion": OperationOutcomes(completed=1),
}
"""The outcome of each event on its own, in order of precedence for simultaneous events."""

SUBSETS = [set_ for length in range(1, 5) for set_ in itertools.combinations(HOW, length)]


async def at_one_instant(
    events: tuple[str, ...], style: Literal["operation", "draining"], clock: trio.testing.MockClock
) -> OperationOutcomes:
    async with open_runtime() as context:
        group = context.component("part").group
        operation = Operation(trio.current_time() + 1 if "deadline" in events else inf)
        done = trio.Event()
        spawn_one = group.spawn_operation if style == "operation" else group.spawn_draining_operation
        task = spawn_one(operation, done.wait)
        await trio.testing.wait_all_tasks_blocked()
        for event in events:  # all before the task is scheduled
            if event == "owner":
                group.cancel()
            elif event == "cancel":
                operation.cancel()
            elif event == "deadline":
                clock.jump(1)
            else:
                done.set()
        if events == ("owner",) and style == "draining":
            await trio.testing.wait_all_tasks_blocked()
            assert task.outcome is None
            task.cancel()
        await task.wait()
        assert group.outcomes.total == operation.outcomes.total == 1
        assert (group.outcomes.completed == 1) is (operation.outcomes.completed == 1)
        return operation.outcomes


@pytest.mark.row("runtime:R42")
@pytest.mark.parametrize("events", SUBSETS, ids="-".join)
def test_simultaneous_outcomes_rank_owner_then_operation_then_deadline_then_task(
    events: tuple[str, ...],
) -> None:
    for order in itertools.permutations(events):
        clock = trio.testing.MockClock()
        assert trio.run(at_one_instant, order, "operation", clock, clock=clock) == HOW[events[0]]


@pytest.mark.parametrize("events", SUBSETS, ids="-".join)
def test_draining_task_outcome_ignores_owner_stop(events: tuple[str, ...]) -> None:
    others = [event for event in events if event != "owner"]
    expected = HOW[others[0]] if others else OperationOutcomes(aborted=1)
    for order in itertools.permutations(events):
        clock = trio.testing.MockClock()
        assert trio.run(at_one_instant, order, "draining", clock, clock=clock) == expected


@pytest.mark.parametrize("first", ["cancel", "abort"])
async def test_abort_determines_the_outcome_if_it_comes_first(first: str) -> None:
    async with open_runtime() as context:
        group = context.component("part").group
        operation = Operation()
        task = group.spawn_operation(operation, forever)
        for call in (operation.cancel, task.cancel) if first == "cancel" else (task.cancel, operation.cancel):
            call()
        assert await task.wait() == ("aborted" if first == "abort" else "cancelled")
    assert operation.outcomes == OperationOutcomes(**{"aborted" if first == "abort" else "cancelled": 1})


@pytest.mark.row("runtime:R46")
@pytest.mark.parametrize("style", ["operation", "draining"])
async def test_task_cancelled_by_an_enclosing_scope_is_not_completed(
    style: Literal["operation", "draining"], autojump_clock: trio.testing.MockClock
) -> None:
    operation, tasks = Operation(), list[TaskHandle[None]]()
    with trio.move_on_after(1):
        async with open_runtime() as context:
            tasks.append(spawn(context.component("part").group, style, operation))
            await trio.sleep_forever()
    assert operation.outcomes == OperationOutcomes(owner_cancelled=1)
    assert tasks[0].outcome == "cancelled"
    with pytest.raises(TaskDidNotComplete):
        await tasks[0].join()


# -- ownership and admission


@pytest.mark.row("runtime:R43")
async def test_wait_with_the_wrong_owner_leaves_the_operation_open() -> None:
    async with open_runtime() as context:
        one, two = context.component("one").group, context.component("two").group
        operation = Operation(kind="worker")
        operation_task = one.spawn_operation(operation, forever)
        with pytest.raises(ContractViolation, match="belongs to group") as caught:
            two.spawn_operation(operation, forever)
        assert "(worker) belongs to group '/one' and cannot be used with '/two'" in str(caught.value)
        with pytest.raises(ContractViolation, match="belongs to group"):
            two.spawn_draining_operation(operation, forever)
        waits: list[Callable[[], Awaitable[object]]] = [
            lambda: operation.wait(two, 1),
            lambda: operation.wait_until(two, trio.current_time()),
            lambda: operation.close_and_wait(two, trio.current_time(), trio.current_time()),
        ]
        for wait in waits:
            with pytest.raises(ContractViolation, match="belongs to group"):
                await wait()
        assert not operation.cancelled
        second = one.spawn_operation(operation, forever)  # admission is open
        assert (operation.active, two.task_count) == (2, 0)
        operation.cancel()
        assert await operation.wait(one, 1)
        assert (operation_task.outcome, second.outcome) == ("cancelled", "cancelled")


async def test_rejected_submission_does_not_bind_an_owner() -> None:
    async with open_runtime() as context:
        closed, other = context.component("closed").group, context.component("other").group
        closed.close()
        operation = Operation()
        with pytest.raises(GroupClosed):
            closed.spawn_operation(operation, forever)
        task = other.spawn_operation(operation, trio.lowlevel.checkpoint)
        await task.wait()


@pytest.mark.row("runtime:R44")
async def test_rejected_submissions_change_no_counters(autojump_clock: trio.testing.MockClock) -> None:
    async with open_runtime() as context:
        group = context.component("part").group
        refused: list[tuple[Operation, str]] = [
            (Operation(), "closed"),
            (Operation(), "cancelled"),
            (Operation(trio.current_time()), "past its deadline"),
        ]
        refused[0][0].close_admission()
        refused[1][0].cancel()
        for operation, why in refused:
            for start in (group.spawn_operation, group.spawn_draining_operation):
                with pytest.raises(OperationalError, match=r"The operation .* accepts no new tasks") as caught:
                    start(operation, forever)
                assert f") is {why} and" in str(caught.value)
            assert operation.outcomes == OperationOutcomes()
            assert operation.active == 0
        closed = context.component("closed").group
        closed.close()
        operation = Operation()
        with pytest.raises(GroupClosed):
            closed.spawn_operation(operation, forever)
        assert operation.outcomes.total == operation.active == 0
        assert (group.task_count, group.outcomes.total) == (0, 0)


@pytest.mark.row("runtime:R44")
async def test_submissions_rejected_by_a_poisoned_or_foreign_group_change_no_counters(
    autojump_clock: MockClock,
) -> None:
    async with open_component() as part:
        other = part.component("other").group
        operation, late = Operation(), Operation()
        task = part.group.spawn_operation(operation, trio.sleep, 1)
        for start in (other.spawn_operation, other.spawn_draining_operation):
            with pytest.raises(ContractViolation, match="belongs to group"):
                start(operation, forever)
        assert (operation.active, operation.outcomes, other.task_count) == (1, OperationOutcomes(), 0)
        await part.group.spawn(fail).wait()
        for start in (part.group.spawn_operation, part.group.spawn_draining_operation):
            for each in (operation, late):
                with pytest.raises(GroupPoisoned):
                    start(each, forever)
        assert (operation.active, late.active) == (1, 0)
        await task.wait()
        assert operation.outcomes == OperationOutcomes(completed=1)
        assert late.outcomes == OperationOutcomes()
        assert other.outcomes == Outcomes()


async def test_nan_deadline_is_rejected() -> None:
    with pytest.raises(ContractViolation):
        Operation(nan)


# -- outcome counts


@pytest.mark.row("runtime:R46")
@pytest.mark.parametrize("seed", range(scaled(3, 8)))
async def test_outcome_counts_sum_to_accepted_tasks(seed: int, autojump_clock: trio.testing.MockClock) -> None:
    rng = random.Random(seed)
    accepted = 0
    async with open_runtime() as context:
        group = context.component("part").group
        operation = Operation(trio.current_time() + rng.uniform(2, 6))

        tasks: list[TaskHandle[None]] = []
        for _ in range(200):
            style = rng.choice([group.spawn_operation, group.spawn_draining_operation])
            try:
                tasks.append(style(operation, trio.sleep, rng.choice([0, rng.uniform(0, 8)])))
                accepted += 1
            except OperationalError as error:
                if "Create a new Operation" not in str(error):
                    raise
            if rng.random() < 0.1:
                rng.choice(tasks).cancel()
            if rng.random() < 0.2:
                await trio.sleep(rng.uniform(0, 0.1))
            if rng.random() < 0.004:
                operation.cancel()
        if rng.random() < 0.5:
            group.cancel()
        await operation.wait(group, 20)
        assert operation.outcomes.total == accepted == group.outcomes.total
    assert accepted > 5


@pytest.mark.row("runtime:R46")
async def test_a_task_that_ends_in_its_first_step_or_raises_is_counted_once() -> None:
    async def fail() -> None:
        raise ValueError("planted")

    async def nothing() -> None:
        pass

    with pytest.raises(ExceptionGroup):
        async with open_runtime() as context:
            group = context.component("part").group
            operation = Operation()
            await group.spawn_operation(operation, nothing).wait()
            await group.spawn_operation(operation, fail).wait()
            assert operation.outcomes == OperationOutcomes(completed=1, panicked=1)
            assert group.state == "poisoned"
            assert group.outcomes.panicked == 1


@pytest.mark.row("runtime:R50")
async def test_all_waits_return_after_task_records_are_removed() -> None:
    async with open_runtime() as context:
        group = context.component("part").group
        later = trio.current_time() + 60

        def begin(body: Callable[[], Awaitable[None]]) -> tuple[Operation, list[TaskHandle[None]]]:
            operation = Operation()
            return operation, [group.spawn_operation(operation, body) for _ in range(3)]

        async def after(operation: Operation, tasks: list[TaskHandle[None]], wait: Awaitable[object]) -> object:
            result = await wait
            assert not any(group.contains(task) for task in tasks)
            assert (operation.active, operation.outcomes.total, group.task_count) == (0, 3, 0)
            return result

        one, tasks = begin(trio.lowlevel.checkpoint)
        assert await after(one, tasks, one.wait(group, 60)) is True
        two, tasks = begin(trio.lowlevel.checkpoint)
        assert await after(two, tasks, two.wait_until(group, later)) is True
        three, tasks = begin(forever)
        three.cancel()
        assert await after(three, tasks, three.wait(group, 60)) is True
        four, tasks = begin(forever)
        four.cancel()
        assert await after(four, tasks, four.wait_until(group, later)) is True
        five, tasks = begin(forever)
        now = trio.current_time()
        assert await after(five, tasks, five.close_and_wait(group, now, later)) == OperationEnd("abort_confirmed")


@pytest.mark.row("runtime:R50")
async def test_operation_tasks_are_unregistered_before_waiters_wake() -> None:
    async with open_runtime() as context:
        group = context.component("part").group
        for _ in range(100):
            operation = Operation()
            tasks = [group.spawn_operation(operation, trio.lowlevel.checkpoint) for _ in range(10)]
            now = trio.current_time()
            assert await operation.close_and_wait(group, now + 60, now + 60) == OperationEnd("completed")
            assert not any(group.contains(task) for task in tasks)
            assert (group.task_count, operation.active) == (0, 0)
            assert operation.outcomes == OperationOutcomes(completed=10)
        assert group.outcomes.completed == 1000


# -- waits


async def in_group(context: ServiceContext) -> TaskGroup:
    return context.component("part").group


@pytest.mark.row("runtime:R47")
async def test_relative_wait_exceeds_its_timeout_by_at_most_one_second(autojump_clock: trio.testing.MockClock) -> None:
    async with open_runtime() as context:
        group = await in_group(context)
        operation = Operation()
        stuck = group.spawn_operation(operation, ignore_cancel, 30)
        begun = trio.current_time()
        assert not await operation.wait(group, 2)
        assert trio.current_time() - begun == pytest.approx(3)
        assert group.contains(stuck)
        assert not operation.cancelled  # the operation stays active
        assert await operation.wait(group, 60)  # a later wait observes completion
        assert operation.outcomes == OperationOutcomes(aborted=1)


@pytest.mark.row("runtime:R47")
async def test_wait_includes_tasks_accepted_while_waiting(autojump_clock: trio.testing.MockClock) -> None:
    async with open_runtime() as context:
        group = await in_group(context)
        operation = Operation()
        group.spawn_operation(operation, trio.sleep, 1)

        async def more() -> None:
            await trio.sleep(0.5)
            group.spawn_operation(operation, trio.sleep, 2)

        group.spawn(more)
        begun = trio.current_time()
        assert await operation.wait(group, 10)
        assert trio.current_time() - begun == pytest.approx(2.5)
        assert operation.outcomes == OperationOutcomes(completed=2)


@pytest.mark.row("runtime:R47")
async def test_wait_continues_when_a_finishing_task_spawns_another(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_runtime() as context:
        group = await in_group(context)
        operation = Operation()

        async def spawn_next(left: int) -> None:
            await trio.sleep(1)
            if left:
                group.spawn_operation(operation, spawn_next, left - 1)

        group.spawn_operation(operation, spawn_next, 2)
        assert await operation.wait(group, 60)
        assert operation.outcomes == OperationOutcomes(completed=3)
        assert trio.current_time() == 3


async def test_wait_on_an_idle_operation_returns_true_immediately() -> None:
    async with open_runtime() as context:
        group = await in_group(context)
        assert await Operation().wait(group, 0)
        assert await Operation().wait_until(group, 0)


@pytest.mark.row("runtime:R48")
async def test_wait_returns_at_its_deadline_with_the_task_still_listed(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_runtime() as context:
        group = await in_group(context)
        operation = Operation()
        stuck = group.spawn_operation(operation, ignore_cancel, 30)
        end = trio.current_time() + 4
        assert not await operation.wait_until(group, end)
        assert trio.current_time() == end
        assert group.contains(stuck)
        assert operation.active == 1
        operation.cancel()
        assert await operation.wait_until(group, end + 60)
        assert stuck.outcome == "aborted"


async def test_cancel_ends_only_the_tasks_of_the_operation(autojump_clock: trio.testing.MockClock) -> None:
    async with open_runtime() as context:
        group = await in_group(context)
        operation = Operation()
        others = group.spawn_service(forever)
        tasks = [group.spawn_operation(operation, forever) for _ in range(3)]
        begun = trio.current_time()
        operation.cancel()
        assert await operation.wait(group, 5)
        assert trio.current_time() == begun
        assert [task.outcome for task in tasks] == ["cancelled"] * 3
        assert operation.outcomes == OperationOutcomes(cancelled=3)
        assert (group.state, others.outcome) == ("open", None)
        others.cancel()


@pytest.mark.row("runtime:R49")
async def test_policy_wait_distinguishes_its_three_outcomes(autojump_clock: trio.testing.MockClock) -> None:
    async with open_runtime() as context:
        group = await in_group(context)
        now = trio.current_time()
        graceful = Operation()
        group.spawn_operation(graceful, trio.sleep, 1)
        assert await graceful.close_and_wait(group, now + 2, now + 3) == OperationEnd("completed")
        assert trio.current_time() == now + 1
        with pytest.raises(OperationalError, match=r"The operation .* accepts no new tasks"):
            group.spawn_operation(graceful, forever)

        now = trio.current_time()
        aborted = Operation()
        group.spawn_operation(aborted, forever)
        assert await aborted.close_and_wait(group, now + 2, now + 3) == OperationEnd("abort_confirmed")
        assert trio.current_time() == now + 2
        assert aborted.outcomes == OperationOutcomes(aborted=1)

        now = trio.current_time()
        stuck = Operation()
        task = group.spawn_operation(stuck, ignore_cancel, 30)
        assert await stuck.close_and_wait(group, now + 2, now + 3) == OperationEnd("unconfirmed", 1)
        assert trio.current_time() == now + 3
        assert group.contains(task)
        assert group.report().remaining[0].path == task.path

        now = trio.current_time()
        tightened = Operation()
        group.spawn_operation(tightened, ignore_cancel, 0.5)
        assert await tightened.close_and_wait(group, now + 9, now + 1) == OperationEnd("completed")
        group.spawn_operation(late := Operation(), forever)
        assert await late.close_and_wait(group, trio.current_time() + 9, trio.current_time() + 1) != OperationEnd(
            "completed"
        )
        assert trio.current_time() == now + 1.5

        now = trio.current_time()
        early = Operation()
        tasks = [group.spawn_operation(early, ignore_cancel, 30) for _ in range(2)]
        assert await early.close_and_wait(group, now + 9, now + 1) == OperationEnd("unconfirmed", 2)
        assert trio.current_time() == now + 1
        assert all(map(group.contains, tasks))
        assert await early.wait(group, 60)
        assert early.outcomes == OperationOutcomes(aborted=2)
        assert await stuck.wait(group, 60)


async def test_cancelled_wait_leaves_the_operation_unchanged(autojump_clock: trio.testing.MockClock) -> None:
    async with open_runtime() as context:
        group = await in_group(context)
        operation = Operation()
        task = group.spawn_operation(operation, trio.sleep, 5)
        with trio.move_on_after(1) as scope:
            await operation.wait(group, 60)
        assert scope.cancelled_caught
        assert task.outcome is None
        assert await operation.wait(group, 60)
        assert await task.wait() == "completed"


# -- the observer
