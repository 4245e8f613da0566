"""Schedule registration, removal, operations and observers."""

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
    OperationalError,
    Schedule,
    ScheduleControl,
    Schedules,
    TaskGroup,
)
from tests.lifecycle._schedules import Job, component, fails, virtual
from tests.lifecycle._task_functions import open_component


@asynccontextmanager
async def registry(**options: int) -> AsyncGenerator[Schedules]:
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


@pytest.mark.row("runtime:R69")
async def test_rejected_schedule_can_be_added_to_another_registry(autojump_clock: MockClock) -> None:
    async with open_component() as part:
        closed = part.schedules("closed", capacity=1)
        closed.group.close()
        schedule = Schedule("job", trio.lowlevel.checkpoint, FixedRate(1))
        for _ in range(3):
            with pytest.raises(GroupClosed):
                closed.add(schedule)
            assert (len(closed), closed.group.task_count, schedule.state) == (0, 0, "idle")
        assert part.schedules("open").add(schedule) == "scheduled"


@virtual
async def test_dropping_the_registry_stops_no_schedule() -> None:
    async with registry() as schedules:
        job = Job()
        Schedules(schedules.group).add(Schedule("job", job, FixedRate(10)))
        gc.collect()
        await trio.sleep(15)
        assert job.starts == [0, 10]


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
