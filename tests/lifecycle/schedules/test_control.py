"""Manual runs, pausing and reconfiguration of schedules."""

from __future__ import annotations

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from lifecycle import (
    FixedDelay,
    FixedRate,
    InvalidSchedule,
    Schedule,
    ScheduleNotRunning,
    ScheduleSettings,
    bounded_catch_up,
)
from tests.lifecycle._schedules import Job, running_schedule, virtual

# -- run now


@pytest.mark.row("runtime:R73")
@virtual
async def test_run_now_starts_immediately_without_shifting_ticks() -> None:
    job = Job(1)
    async with running_schedule(Schedule("job", job, FixedRate(10))) as schedule:
        await trio.sleep(13)
        assert schedule.run_now() == "started"
        await trio.sleep(12)
    assert job.starts == [0, 10, 13, 20]


@pytest.mark.row("runtime:R73")
@virtual
async def test_at_most_one_manual_run_waits_for_a_slot() -> None:
    job = Job(4)
    async with running_schedule(Schedule("job", job, FixedRate(10))) as schedule:
        await trio.sleep(1)
        assert [schedule.run_now() for _ in range(3)] == ["queued", "already_queued", "already_queued"]
        await trio.sleep(9.5)
    assert job.starts == [0, 4, 10]


@pytest.mark.row("runtime:R73")
@virtual
async def test_fixed_delay_restarts_after_a_manual_run() -> None:
    job = Job(1)
    async with running_schedule(Schedule("job", job, FixedDelay(10))) as schedule:
        await trio.sleep(5)
        schedule.run_now()
        await trio.sleep(13)
    assert job.starts == [0, 5, 16]


@pytest.mark.row("runtime:R73")
@virtual
async def test_run_now_requires_a_running_schedule() -> None:
    schedule = Schedule("job", Job(10), FixedRate(10))
    with pytest.raises(ScheduleNotRunning, match="idle"):
        schedule.run_now()
    async with running_schedule(schedule):
        await trio.sleep(1)
        schedule.stop()
        with pytest.raises(ScheduleNotRunning, match="stopping"):
            schedule.run_now()


# -- pause


@pytest.mark.row("runtime:R73")
@virtual
async def test_pause_skips_ticks_without_shifting_later_ones() -> None:
    job = Job(1)
    async with running_schedule(Schedule("job", job, FixedRate(10), missed=bounded_catch_up(9))) as schedule:
        await trio.sleep(10.5)
        assert schedule.pause()
        assert not schedule.pause()
        await trio.sleep(35)
        assert (schedule.state, job.starts, job.ends) == ("paused", [0, 10], [1, 11])  # the in-flight run continued
        assert schedule.snapshot().next_due is None
        assert schedule.run_now() == "started"
        await trio.sleep(2)
        assert schedule.resume()
        assert not schedule.resume()
        await wait_all_tasks_blocked()
        assert schedule.snapshot().next_due == 2.5
        await trio.sleep(3)
    assert job.starts == [0, 10, 45.5, 50]
    snapshot = schedule.snapshot()
    assert (snapshot.passed_over, snapshot.skips) == (3, 0)


@pytest.mark.row("runtime:R73")
@virtual
async def test_pause_drops_queued_runs_and_fixed_delay_is_due_on_resume() -> None:
    job = Job(25)
    async with running_schedule(Schedule("job", job, FixedRate(10), missed=bounded_catch_up(9))) as schedule:
        await trio.sleep(21)
        schedule.pause()
        assert (schedule.snapshot().pending, schedule.snapshot().skips) == (0, 2)
    delayed = Job(1)
    async with running_schedule(Schedule("job", delayed, FixedDelay(10))) as schedule:
        await trio.sleep(5)
        schedule.pause()
        await trio.sleep(25)
        schedule.resume()
        await trio.sleep(1.5)
    assert delayed.starts == [0, 30]
    assert schedule.snapshot().passed_over == 0


# -- reconfiguration


@pytest.mark.row("runtime:R73")
@virtual
async def test_new_rate_counts_from_the_last_tick() -> None:
    job = Job()
    async with running_schedule(Schedule("job", job, FixedRate(10))) as schedule:
        await trio.sleep(12)
        schedule.reconfigure(attrs.evolve(schedule.settings, trigger=FixedRate(4)))
        await trio.sleep(11)  # 14, 18, 22
        schedule.reconfigure(attrs.evolve(schedule.settings, trigger=FixedRate(20, initial_delay=99)))
        await trio.sleep(40)  # 42, 62
    assert job.starts == [0, 10, 14, 18, 22, 42, 62]


@pytest.mark.row("runtime:R73")
@virtual
async def test_new_rate_with_an_overdue_tick_runs_once_immediately() -> None:
    job = Job()
    async with running_schedule(Schedule("job", job, FixedRate(100), missed=bounded_catch_up(50))) as schedule:
        await trio.sleep(50)
        schedule.reconfigure(attrs.evolve(schedule.settings, trigger=FixedRate(7)))
        await trio.sleep(15)
    assert job.starts == [0, 50, 57, 64]
    assert schedule.snapshot().skips == 0


@pytest.mark.row("runtime:R73")
@virtual
async def test_trigger_type_can_be_changed() -> None:
    job = Job(1)
    async with running_schedule(Schedule("job", job, FixedRate(10))) as schedule:
        await trio.sleep(12)
        schedule.reconfigure(ScheduleSettings(FixedDelay(5)))
        await trio.sleep(11)  # 16 and 22
        schedule.reconfigure(ScheduleSettings(FixedRate(3)))
        await trio.sleep(3.5)  # 25
    assert job.starts == [0, 10, 16, 22, 25]


@pytest.mark.row("runtime:R73")
@virtual
async def test_reconfigure_while_runs_are_active() -> None:
    job = Job(98)
    async with running_schedule(Schedule("job", job, FixedRate(10), missed=bounded_catch_up(5))) as schedule:
        await trio.sleep(45)
        assert (schedule.active, schedule.snapshot().pending) == (1, 4)
        schedule.reconfigure(attrs.evolve(schedule.settings, max_active=3, max_run_time=7))
        await wait_all_tasks_blocked()
        assert (schedule.active, schedule.snapshot().pending) == (3, 2)
        schedule.reconfigure(attrs.evolve(schedule.settings, max_active=1, missed="skip"))
        assert schedule.snapshot().pending == 0
        await trio.sleep(8)
        assert (schedule.active, schedule.snapshot().timed_out) == (1, 2)  # the first run still has no timeout
        await trio.sleep(60)
    assert schedule.snapshot().overlaps == 2
    assert schedule.snapshot().skips == 7  # two queued runs, plus the ticks from 50 to 90
    assert job.starts == [0, 45, 45, 100, 110]


@pytest.mark.row("runtime:R73")
@virtual
async def test_invalid_change_leaves_the_schedule_unchanged() -> None:
    job = Job()
    async with running_schedule(Schedule("job", job, FixedRate(10), max_active=2)) as schedule:
        await trio.sleep(5)
        before = schedule.settings
        with pytest.raises(InvalidSchedule):
            schedule.reconfigure(attrs.evolve(before, trigger=FixedDelay(1)))
        assert schedule.settings is before
        await trio.sleep(6)
    assert job.starts == [0, 10]
