"""Manual runs, pausing and reconfiguration of schedules."""

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from lifecycle import (
    FixedDelay,
    FixedRate,
    Schedule,
    ScheduleNotRunning,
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
