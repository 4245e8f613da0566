"""Schedule registration, removal, operations and observers."""

from __future__ import annotations

import gc
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import pytest
import trio
from trio.testing import MockClock

from lifecycle import (
    ContractViolation,
    FixedDelay,
    FixedRate,
    GroupClosed,
    GroupPoisoned,
    InvalidSchedule,
    Operation,
    OperationalError,
    Schedule,
    ScheduleControl,
    Schedules,
    TaskGroup,
)
from tests.lifecycle._schedules import Job, component, fails, virtual
from tests.lifecycle._task_functions import open_component


@asynccontextmanager
async def registry(**options: int) -> AsyncGenerator[Schedules, None]:
    """Yield a registry in a new component."""
    async with component() as context:
        yield Schedules(context.group, **options)


def names(schedules: Schedules) -> list[str]:
    return [snapshot.name for snapshot in schedules.snapshot()]


def kinds(group: TaskGroup) -> list[str]:
    return sorted(f"{record.kind} {record.name}" for record in group._members)


@virtual
async def test_a_schedule_and_its_runs_are_tasks_of_the_group() -> None:
    async with registry() as schedules:
        job = Job(5)
        assert schedules.add(Schedule("scan", job, FixedRate(10))) == "scheduled"
        await trio.sleep(1)
        assert kinds(schedules.group) == ["scheduled_driver scheduled-driver:scan", "scheduled_run scheduled-run:scan"]
        assert schedules.group.state == "open"
        await trio.sleep(5)
        assert kinds(schedules.group) == ["scheduled_driver scheduled-driver:scan"]
        assert schedules.group.outcomes.completed == 1
    assert job.starts == [0]


@pytest.mark.row("runtime:R63")
@virtual
async def test_invalid_schedule_is_not_registered() -> None:
    async with registry() as schedules:
        with pytest.raises(InvalidSchedule):
            schedules.add(Schedule("job", fails, FixedRate(0)))
        with pytest.raises(InvalidSchedule):
            schedules.add(Schedule("job", fails, FixedDelay(0)))
        with pytest.raises(InvalidSchedule):
            schedules.add(Schedule("job", fails, FixedDelay(1), max_active=2))
        with pytest.raises(InvalidSchedule):
            schedules.add(Schedule("job", fails, FixedDelay(1), missed="coalesce_latest"))
        assert (schedules.snapshot(), len(schedules), schedules.group.task_count) == ((), 0, 0)


@pytest.mark.row("runtime:R64")
@virtual
async def test_duplicate_name_does_not_replace_the_existing_schedule() -> None:
    async with registry() as schedules:
        job, other = Job(1), Job(1)
        schedule = Schedule("job", job, FixedRate(10))
        schedules.add(schedule)
        await trio.sleep(12)
        before = schedules.snapshot()
        assert schedules.add(Schedule("job", other, FixedRate(1))) == "already_present"
        assert schedules.add(schedule) == "already_present"
        assert schedules.snapshot() == before
        assert schedules.find("job") is schedule
        assert schedules.group.task_count == 1
        await trio.sleep(20)
        assert (job.starts, other.starts) == ([0, 10, 20, 30], [])
        schedule.stop()
        await trio.sleep(5)
        # Even after the schedule has finished.
        assert schedules.add(Schedule("job", other, FixedRate(1))) == "already_present"
        assert schedules.snapshot()[0].runs == 4


@pytest.mark.row("runtime:R69")
@virtual
async def test_closed_group_registers_no_schedule() -> None:
    async with registry() as schedules:
        schedules.group.close()
        with pytest.raises(GroupClosed):
            schedules.add(Schedule("job", fails, FixedRate(1)))
        assert (schedules.snapshot(), schedules.find("job")) == ((), None)
    async with registry() as schedules:
        schedules.group.spawn(fails)
        await trio.sleep(1)
        with pytest.raises(GroupPoisoned):
            schedules.add(Schedule("job", fails, FixedRate(1)))
        assert len(schedules) == 0
    async with registry() as schedules:
        operation = Operation()
        operation.cancel()
        schedule = Schedule("job", Job(), FixedRate(1))
        with pytest.raises(OperationalError, match=r"The operation .* accepts no new tasks"):
            schedules.add(schedule, operation=operation)
        assert len(schedules) == 0
        assert schedules.add(schedule) == "scheduled"  # it can still be used


@pytest.mark.row("runtime:R69")
async def test_rolled_back_schedule_is_hidden_from_observers_and_frees_capacity(autojump_clock: MockClock) -> None:
    async with open_component() as part:
        schedules = Schedules(part.group, capacity=1)
        observer = schedules.observer(["job"])
        operation = Operation()
        operation.close_admission()
        schedule = Schedule("job", trio.lowlevel.checkpoint, FixedRate(1))
        for _ in range(3):
            with pytest.raises(Exception, match="closed"):
                schedules.add(schedule, operation=operation)
            assert (len(schedules), observer.snapshot(), part.group.task_count) == (0, (), 0)
            assert schedule.state == "idle"
        assert schedules.add(schedule) == "scheduled"
        part.group.close()
        await part.group.wait_over()
        late = Schedules(part.group)
        with pytest.raises(GroupClosed):
            late.add(Schedule("job", trio.lowlevel.checkpoint, FixedRate(1)))
        assert (late.snapshot(), late.clear_completed()) == ((), 0)


@pytest.mark.row("runtime:R68")
@virtual
async def test_job_requested_stop_ends_the_driver_and_keeps_counters() -> None:
    async def once() -> ScheduleControl:
        return ScheduleControl.STOP

    async with registry() as schedules:
        schedules.add(Schedule("job", once, FixedDelay(1)))
        await trio.sleep(5)
        assert schedules.group.task_count == 0
        (snapshot,) = schedules.snapshot()
        assert (snapshot.runs, snapshot.state) == (1, "idle")


@pytest.mark.row("runtime:R70")
@virtual
async def test_completed_schedules_are_cleared_after_driver_and_runs_exit() -> None:
    async with registry() as schedules:
        one, two = Schedule("one", Job(), FixedRate(10)), Schedule("two", Job(30), FixedRate(10))
        schedules.add(one)
        schedules.add(two)
        await trio.sleep(5)
        one.stop()
        await trio.sleep(1)
        with pytest.raises(OperationalError, match="'two'") as raised:
            schedules.clear_completed()
        assert ": 1 still active ('two')" in str(raised.value)
        assert names(schedules) == ["one", "two"]
        two.stop()
        await trio.sleep(1)
        with pytest.raises(OperationalError, match="Cannot clear the schedules"):  # its run is in flight
            schedules.clear_completed()
        await trio.sleep(30)
        assert schedules.clear_completed() == 2
        assert (schedules.snapshot(), schedules.clear_completed()) == ((), 0)
        assert schedules.add(Schedule("one", Job(), FixedRate(1))) == "scheduled"


@pytest.mark.row("runtime:R70")
@virtual
async def test_schedule_is_active_while_a_run_outlives_its_driver(caplog: pytest.LogCaptureFixture) -> None:
    async def first_sleeps() -> None:
        if trio.current_time() > began:
            raise ValueError("planted")
        await trio.sleep(30)

    async with registry() as schedules:
        began = trio.current_time()
        schedules.add(Schedule("job", first_sleeps, FixedRate(10), max_active=2, on_failure="raise"))
        await trio.sleep(15)
        assert kinds(schedules.group) == ["scheduled_run scheduled-run:job"]
        with pytest.raises(OperationalError, match="Cannot clear the schedules"):
            schedules.clear_completed()
        await trio.sleep(20)
        assert schedules.clear_completed() == 1


@pytest.mark.row("runtime:R70")
@virtual
async def test_error_truncates_a_long_list_of_schedule_names() -> None:
    async with registry() as schedules:
        for number in range(8):
            schedules.add(Schedule(f"job {number}", Job(), FixedRate(1)))
        with pytest.raises(OperationalError, match=r": 8 still active.*'job 4', \.\.\.") as raised:
            schedules.clear_completed()
        assert str(raised.value).count("'job ") == 5


@pytest.mark.row("runtime:R71")
@pytest.mark.parametrize("how", ["cancel", "deadline"])
@virtual
async def test_operation_cancels_its_schedule_without_stopping_the_group(how: str) -> None:
    async with registry() as schedules:
        job = Job(50)
        operation = Operation(trio.current_time() + 15 if how == "deadline" else float("inf"))
        schedules.add(Schedule("job", job, FixedRate(10)), operation=operation)
        schedules.add(Schedule("other", Job(), FixedRate(10)))
        await trio.sleep(15)
        assert operation.active >= 1
        if how == "cancel":
            operation.cancel()
        await trio.sleep(1)
        assert (job.starts, job.ends, operation.active) == ([0], [15], 0)
        snapshot = schedules.snapshot()[0]
        assert (snapshot.active, snapshot.runs, snapshot.failures, snapshot.cancelled) == (0, 0, 1, 1)
        assert kinds(schedules.group) == ["scheduled_driver scheduled-driver:other"]
        assert schedules.group.state == "open"
        await trio.sleep(10)
        assert schedules.snapshot()[1].runs == 3
        assert len(job.starts) == 1


@virtual
async def test_group_stop_cancels_a_schedule_owned_by_an_operation() -> None:
    async with registry() as schedules:
        job = Job(50)
        operation = Operation()
        schedules.add(Schedule("job", job, FixedRate(10)), operation=operation)
        await trio.sleep(5)
        report = await schedules.group.shutdown(20)
        assert report.is_healthy()
        assert (job.ends, operation.outcomes.owner_cancelled) == ([5], 1)


@pytest.mark.row("runtime:R72")
@virtual
async def test_observer_is_limited_to_its_names_and_does_not_retain_the_registry() -> None:
    async with registry() as schedules:
        group = schedules.group
        for name in ("a", "b", "c"):
            schedules.add(Schedule(name, Job(), FixedRate(10)))
        given = ["c", "missing", "a", "c"]
        observer = schedules.observer(given)
        given.append("b")
        assert observer.names == ("c", "missing", "a")
        assert [snapshot.name for snapshot in observer.snapshot()] == ["c", "a"]
        schedules.add(Schedule("missing", Job(), FixedRate(10)))
        assert [snapshot.name for snapshot in observer.snapshot()] == ["c", "missing", "a"]
        await trio.sleep(15)
        assert observer.snapshot()[0].runs == 2
        await schedules.remove("a")
        assert [snapshot.name for snapshot in observer.snapshot()] == ["c", "missing"]
        del schedules
        gc.collect()
        assert observer.snapshot() == ()
        assert group.task_count == 3  # dropping it stops nothing
        group.close()


@virtual
async def test_remove_finishes_active_runs_and_frees_the_name() -> None:
    async with registry() as schedules:
        job = Job(8)
        schedules.add(Schedule("job", job, FixedRate(10)))
        await trio.sleep(12)
        with trio.move_on_after(1) as wait:
            await schedules.remove("job")
        assert wait.cancelled_caught
        assert names(schedules) == ["job"]
        assert await schedules.remove("job")
        assert (job.ends, trio.current_time() - job.began) == ([8, 18], 18)
        assert names(schedules) == []
        assert not await schedules.remove("job")
        assert schedules.add(Schedule("job", job, FixedRate(10))) == "scheduled"


@virtual
async def test_pending_remove_keeps_a_replacement_schedule() -> None:
    async with registry() as schedules:
        schedules.add(Schedule("job", Job(5), FixedRate(10)))
        await trio.sleep(1)

        async def replace() -> None:
            await schedules.remove("job")
            schedules.add(Schedule("job", Job(), FixedRate(10)))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(replace)
            nursery.start_soon(replace)
            nursery.start_soon(schedules.remove, "job")
        assert names(schedules) == ["job"]


@virtual
async def test_a_schedule_that_is_removed_at_once_never_runs() -> None:
    async with registry() as schedules:
        job = Job()
        schedules.add(Schedule("job", job, FixedRate(10)))
        assert await schedules.remove("job")
        assert (job.starts, schedules.group.task_count) == ([], 0)


@virtual
async def test_registry_is_bounded_and_rejects_an_already_running_schedule() -> None:
    async with registry(capacity=2) as schedules:
        schedule = Schedule("one", Job(), FixedRate(10))
        schedules.add(schedule)
        schedules.add(Schedule("two", Job(), FixedRate(10)))
        with pytest.raises(OperationalError, match="2 schedules"):
            schedules.add(Schedule("three", Job(), FixedRate(10)))
        assert len(schedules) == 2
        await trio.sleep(1)
        with pytest.raises(ContractViolation, match=r"Schedule .* is already running"):
            Schedules(schedules.group).add(schedule)
        with pytest.raises(InvalidSchedule):
            Schedules(schedules.group, capacity=0)
        schedules.group.close()


@pytest.mark.actor_system(unread_failures=ValueError)
@virtual
async def test_raised_job_failure_poisons_the_group_and_a_counted_one_does_not() -> None:
    async with registry() as schedules:
        schedules.add(Schedule("counted", fails, FixedRate(10)))
        await trio.sleep(15)
        assert schedules.group.state == "open"
        assert schedules.group.outcomes.failed == 2
        schedules.add(Schedule("raised", fails, FixedRate(10), on_failure="raise"))
        await trio.sleep(1)
        assert schedules.group.state == "poisoned"
        assert isinstance(schedules.group.cause, ValueError)
