"""Run outcomes and schedule termination."""

import logging
from collections.abc import Awaitable
from typing import Any

import pytest
import trio

import lifecycle._schedules._schedule
from lifecycle import ContractViolation, FixedDelay, FixedRate, Schedule, ScheduleControl, bounded_catch_up
from tests.lifecycle._schedules import Job, component, fails, running_schedule, virtual

# -- run outcomes


def constructs_badly() -> Awaitable[None]:
    raise ValueError("planted")


def not_awaitable() -> Any:
    return 7


async def sleeps() -> None:
    await trio.sleep_forever()


async def fails_while_cancelled() -> None:
    try:
        await trio.sleep_forever()
    finally:
        raise ValueError("planted")


@pytest.mark.actor_system(unread_failures=(TypeError, ValueError))
@pytest.mark.row("runtime:R66")
@pytest.mark.parametrize("in_group", [True, False])
@pytest.mark.parametrize(
    ("job", "limit", "end"),
    [
        (constructs_badly, None, "failed"),
        (not_awaitable, None, "failed"),
        (fails, None, "failed"),
        (sleeps, 3, "timed_out"),
        (fails_while_cancelled, 3, "failed"),
    ],
)
@virtual
async def test_failed_run_is_recorded_once_and_the_schedule_continues(
    job: Any, limit: float | None, end: str, in_group: bool, caplog: pytest.LogCaptureFixture
) -> None:
    async with component() as context:
        schedule = Schedule("job", job, FixedRate(10), max_run_time=limit)
        group = context.group if in_group else None
        context.group.spawn(schedule.run, group)
        await trio.sleep(5)
        snapshot = schedule.snapshot()
        assert (snapshot.active, snapshot.runs, snapshot.failures) == (0, 0, 1)
        assert getattr(snapshot, end) == 1
        assert context.group.outcomes.failed == (1 if in_group else 0)
        await trio.sleep(10)
        assert schedule.snapshot().failures == 2
        assert schedule.snapshot().run_times.count == 2
        schedule.stop()
    logged = [record for record in caplog.records if "schedule job" in record.getMessage()]
    assert len(logged) == (2 if end in ("failed", "timed_out") else 0)
    level = logging.ERROR if end == "failed" else logging.WARNING
    assert all(bool(record.exc_info) == (end == "failed") and record.levelno == level for record in logged)


@pytest.mark.row("runtime:R66")
@pytest.mark.parametrize("in_group", [True, False])
@virtual
async def test_cancelled_run_is_recorded_once(in_group: bool) -> None:
    async with component() as context:
        schedule = Schedule("job", sleeps, FixedRate(10))
        context.group.spawn(schedule.run, context.group if in_group else None)
        await trio.sleep(5)
        assert schedule.active == 1
        context.group.close("kill")
        await context.group.wait_over()
        snapshot = schedule.snapshot()
        assert (snapshot.active, snapshot.runs, snapshot.failures, snapshot.cancelled) == (0, 0, 1, 1)


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.row("runtime:R66")
@virtual
async def test_error_during_cancellation_counts_as_a_failed_run(caplog: pytest.LogCaptureFixture) -> None:
    async with running_schedule(Schedule("job", fails_while_cancelled, FixedRate(10))) as schedule:
        await trio.sleep(5)
    assert (schedule.snapshot().failures, schedule.snapshot().failed, schedule.active) == (1, 1, 0)
    assert "planted" in caplog.text


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.row("runtime:R66")
@virtual
async def test_error_grouped_with_cancelled_counts_as_a_failed_run(caplog: pytest.LogCaptureFixture) -> None:
    async def both() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sleeps)
            nursery.start_soon(fails_while_cancelled)

    async with running_schedule(Schedule("job", both, FixedRate(10))) as schedule:
        await trio.sleep(5)
    assert (schedule.snapshot().failed, schedule.snapshot().cancelled, schedule.active) == (1, 0, 0)
    assert "planted" in caplog.text


@pytest.mark.row("runtime:R66")
@virtual
async def test_run_cancelled_before_starting_is_recorded_once(monkeypatch: pytest.MonkeyPatch) -> None:
    start = lifecycle._schedules._schedule._start_in

    def start_and_kill(group: Any, *args: Any) -> None:
        start(group, *args)
        group.close("kill")

    monkeypatch.setattr(lifecycle._schedules._schedule, "_start_in", start_and_kill)
    async with component() as context:
        job = Job()
        schedule = Schedule("job", job, FixedRate(10))
        context.group.spawn(schedule.run, context.group)
        await context.group.wait_over()
        snapshot = schedule.snapshot()
        assert job.starts == []
        assert (snapshot.active, snapshot.failures, snapshot.cancelled) == (0, 1, 1)
        assert snapshot.run_times.count == 0  # it had not started


@pytest.mark.row("runtime:R66")
@virtual
async def test_run_rejected_by_the_group_is_recorded_once(caplog: pytest.LogCaptureFixture) -> None:
    async with component() as context:
        job = Job()
        schedule = Schedule("job", job, FixedRate(10, initial_delay=5), missed="coalesce_latest")
        context.group.spawn(schedule.run, context.group)
        await trio.sleep(1)
        context.group.spawn(fails)
        await trio.sleep(7)
        assert context.group.state == "poisoned"
        snapshot = schedule.snapshot()
        assert job.starts == []
        assert (snapshot.active, snapshot.failures, snapshot.rejected) == (0, 1, 1)
        assert snapshot.run_times.count == 0
    assert "rejected" in caplog.text


@pytest.mark.row("runtime:R66")
@virtual
async def test_queued_runs_are_dropped_after_a_rejection(caplog: pytest.LogCaptureFixture) -> None:
    async with component() as context:
        schedule = Schedule("job", Job(45), FixedRate(10), missed=bounded_catch_up(9))
        context.group.spawn(schedule.run, context.group)
        await trio.sleep(41)
        context.group.spawn(fails)
        await trio.sleep(5)
        snapshot = schedule.snapshot()
        assert (snapshot.active, snapshot.runs, snapshot.rejected) == (0, 1, 1)
        assert (snapshot.pending, snapshot.skips) == (0, 3)
    assert caplog.text.count("was rejected") == 1


@pytest.mark.row("runtime:R67")
@pytest.mark.parametrize("in_group", [True, False])
@virtual
async def test_timed_out_run_releases_its_slot_once_and_a_controlled_job_continues(
    in_group: bool,
) -> None:
    starts: list[float] = []

    async def controlled() -> ScheduleControl:
        starts.append(trio.current_time())
        if len(starts) == 1:
            await trio.sleep_forever()
        return ScheduleControl.STOP

    async with component() as context:
        schedule = Schedule("job", controlled, FixedDelay(4), max_run_time=3)
        driver = context.group.spawn(schedule.run, context.group if in_group else None)
        began = trio.current_time()
        await trio.sleep(3.5)
        assert (schedule.active, schedule.snapshot().timed_out) == (0, 1)
        await driver.wait()
    assert starts == [began, began + 7]
    snapshot = schedule.snapshot()
    assert (snapshot.runs, snapshot.failures, snapshot.active) == (1, 1, 0)
    assert snapshot.max_elapsed == 3


@virtual
async def test_run_finishing_exactly_at_its_timeout_is_not_timed_out() -> None:
    async def stubborn() -> None:
        with trio.CancelScope(shield=True):
            await trio.sleep(5)

    async with running_schedule(Schedule("job", stubborn, FixedDelay(1), max_run_time=3)) as schedule:
        await trio.sleep(5.5)
    assert (schedule.snapshot().runs, schedule.snapshot().failures) == (1, 0)


@pytest.mark.parametrize("in_group", [True, False])
@virtual
async def test_on_failure_raise_propagates_the_original_exception(
    in_group: bool, caplog: pytest.LogCaptureFixture
) -> None:
    error = ValueError("planted")

    async def fail_second() -> None:
        if trio.current_time() > began:
            raise error
        await trio.sleep_forever()

    async with component() as context:
        began = trio.current_time()
        schedule = Schedule("job", fail_second, FixedRate(10), max_active=2, on_failure="raise")
        with pytest.raises(ValueError) as raised:
            await schedule.run(context.group if in_group else None)
        assert raised.value is error
        assert schedule.state == "idle"
        assert trio.current_time() == began + 10
        assert schedule.active == (1 if in_group else 0)  # the group owns the run and controls its cancellation
        assert "run of schedule" not in caplog.text
        context.group.close("kill")


# -- shutdown


@pytest.mark.row("runtime:R68")
@pytest.mark.parametrize("trigger", [FixedDelay(2), FixedRate(2)])
@virtual
async def test_a_job_that_returns_stop_ends_its_schedule(trigger: Any) -> None:
    runs: list[int] = []

    async def twice() -> ScheduleControl:
        runs.append(1)
        return ScheduleControl.STOP if len(runs) == 2 else ScheduleControl.CONTINUE

    async with component() as context:
        schedule = Schedule("job", twice, trigger)
        driver = context.group.spawn(schedule.run, context.group)
        await trio.sleep(10)
        assert driver.outcome == "completed"
        assert context.group.task_count == 0
        assert (len(runs), schedule.state, schedule.snapshot().runs) == (2, "idle", 2)


@virtual
async def test_group_stop_starts_no_runs_and_finishes_active_ones() -> None:
    job = Job(15)
    async with component() as context:
        schedule = Schedule("job", job, FixedRate(10), missed="coalesce_latest")
        context.group.spawn(schedule.run, context.group)
        await trio.sleep(12)
        assert schedule.snapshot().pending == 1
        report = await context.group.shutdown(30)
        assert report.is_healthy()
    assert (job.starts, job.ends) == ([0], [15])
    snapshot = schedule.snapshot()
    assert (snapshot.runs, snapshot.skips, snapshot.pending, snapshot.state) == (1, 1, 0, "idle")


@virtual
async def test_active_run_is_cancelled_at_the_work_deadline() -> None:
    job = Job(100)
    async with component() as context:
        schedule = Schedule("job", job, FixedRate(10))
        context.group.spawn(schedule.run, context.group)
        await trio.sleep(5)
        report = await context.group.shutdown(10)
        assert report.totals().timed_out == 2  # the run, and the driver that waited for it
    assert job.ends == [14]
    assert schedule.snapshot().cancelled == 1


@virtual
async def test_report_names_a_stuck_run() -> None:
    release = trio.Event()

    async def ignore_cancel() -> None:
        with trio.CancelScope(shield=True):
            await release.wait()

    async with component() as context:
        schedule = Schedule("compaction", ignore_cancel, FixedRate(10))
        context.group.spawn(schedule.run, context.group)
        await trio.sleep(5)
        report = await context.group.shutdown(10)
        (remaining,) = report.remaining
        assert remaining.path.endswith("/scheduled-run:compaction")
        assert any("ignore_cancel" in line for line in remaining.stack)
        assert schedule.active == 1  # the stuck run holds its slot
        release.set()
        await context.group.wait_over()
        assert schedule.active == 0


@virtual
async def test_cancellation_wins_over_a_simultaneous_tick() -> None:
    job = Job()
    with trio.move_on_after(10):
        await Schedule("job", job, FixedRate(10)).run()
    assert job.starts == [0]


@virtual
async def test_cancellation_wins_over_a_simultaneous_wakeup() -> None:
    job = Job()
    async with running_schedule(Schedule("job", job, FixedRate(10))) as schedule:
        await trio.sleep(5)
        schedule.run_now()
    assert job.starts == [0]


@virtual
async def test_cancelling_the_driver_drops_queued_runs() -> None:
    job = Job(35)
    async with running_schedule(Schedule("job", job, FixedRate(10), missed=bounded_catch_up(9))) as schedule:
        await trio.sleep(25)
        schedule.run_now()
        assert schedule.snapshot().pending == 2
    assert (schedule.snapshot().pending, schedule.snapshot().skips) == (0, 2)
    schedule.pause()
    async with running_schedule(schedule):
        await trio.sleep(1)
    assert job.starts == [0]


@virtual
async def test_schedule_can_be_restarted_but_not_run_concurrently() -> None:
    job = Job()
    schedule = Schedule("job", job, FixedRate(10))
    async with running_schedule(schedule):
        await trio.sleep(25)
        with pytest.raises(ContractViolation, match="job"):
            await schedule.run()
        assert schedule.state == "running"
    await trio.sleep(31)  # past the ticks at 30, 40 and 50
    async with running_schedule(schedule):
        await trio.sleep(5)
    assert job.starts == [0, 10, 20, 56, 60]
    assert schedule.snapshot().skips == 2
