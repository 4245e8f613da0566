"""Schedule timing, overlapping runs, validation and snapshots."""

import re
from collections.abc import Callable
from math import nan
from typing import Any

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from lifecycle import (
    FixedDelay,
    FixedRate,
    InvalidSchedule,
    Schedule,
    ScheduleNotRunning,
    bounded_catch_up,
    leaves,
)
from lifecycle._errors import schedule_in_use
from tests._scale import scaled
from tests.lifecycle._schedules import Job, fails, jump, running_schedule, virtual

# -- fixed delay


@pytest.mark.row("runtime:R59")
@virtual
async def test_a_fixed_delay_counts_from_the_end_of_each_run() -> None:
    job = Job(2)
    async with running_schedule(Schedule("job", job, FixedDelay(3, initial_delay=1.5))):
        await trio.sleep(17)
    assert job.starts == [1.5, 6.5, 11.5, 16.5]


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.row("runtime:R59")
@virtual
async def test_a_fixed_delay_counts_from_the_end_of_a_run_that_failed_or_timed_out() -> None:
    job = Job(4)

    async def fail_late() -> None:
        await job()
        raise ValueError

    async with running_schedule(Schedule("job", fail_late, FixedDelay(3))) as schedule:
        await trio.sleep(15)
    assert job.starts == [0, 7, 14]
    assert schedule.snapshot().failed == 2
    slow = Job(4)
    async with running_schedule(Schedule("job", slow, FixedDelay(3), max_run_time=1)):
        await trio.sleep(9)
    assert slow.starts == [0, 4, 8]


# -- fixed rate


@pytest.mark.row("runtime:R60")
@virtual
async def test_fixed_rate_stays_aligned_after_a_long_run() -> None:
    job = Job(0, first=34)
    async with running_schedule(Schedule("job", job, FixedRate(10, initial_delay=5))) as schedule:
        await trio.sleep(66)
    assert job.starts == [5, 45, 55, 65]
    assert (schedule.snapshot().skips, schedule.snapshot().overlaps) == (3, 0)


@pytest.mark.row("runtime:R60")
@virtual
async def test_fixed_rate_stays_aligned_after_an_event_loop_stall() -> None:
    job = Job(0)
    async with running_schedule(Schedule("job", job, FixedRate(10))) as schedule:
        await trio.sleep(10.5)
        jump(34)
        await wait_all_tasks_blocked()
        assert job.starts == [0, 10, 44.5]  # one late start for the ticks at 20, 30 and 40
        await trio.sleep(20)
    assert job.starts == [0, 10, 44.5, 50, 60]
    snapshot = schedule.snapshot()
    assert snapshot.skips == 2
    assert snapshot.start_delays.counts[4] == 1  # more than a second, at most ten


@pytest.mark.row("runtime:R60")
@virtual
async def test_fixed_rate_does_not_accumulate_floating_point_drift() -> None:
    job, periods = Job(0), scaled(1000, 10_000)
    async with running_schedule(Schedule("job", job, FixedRate(0.1))):
        await trio.sleep(periods / 10 + 0.05)
    assert len(job.starts) == periods + 1
    assert job.starts[-1] == periods * 0.1


@pytest.mark.row("runtime:R61")
@pytest.mark.parametrize(
    ("missed", "extra", "skips"),
    [("skip", 0, 5), ("coalesce_latest", 1, 4), (bounded_catch_up(3), 3, 2), (bounded_catch_up(9), 5, 0)],
)
@virtual
async def test_catch_up_after_a_run_that_spans_five_ticks(missed: Any, extra: int, skips: int) -> None:
    job = Job(0, first=55)
    async with running_schedule(Schedule("job", job, FixedRate(10), missed=missed)) as schedule:
        await trio.sleep(54)
        assert (len(job.starts), schedule.snapshot().skips) == (1, skips)
        assert schedule.snapshot().pending == extra
        await trio.sleep(2)
        assert len(job.starts) == 1 + extra
        assert schedule.snapshot().pending == 0
        await trio.sleep(5)
    assert len(job.starts) == 2 + extra  # the tick at 60
    assert job.most == 1
    assert (schedule.snapshot().skips, schedule.snapshot().overlaps) == (skips, 0)


@pytest.mark.row("runtime:R62")
@pytest.mark.parametrize("slots", [1, 2, 5])
@virtual
async def test_max_active_is_enforced_and_overlaps_are_counted(slots: int) -> None:
    job = Job(35)
    async with running_schedule(Schedule("job", job, FixedRate(10), max_active=slots)) as schedule:
        await trio.sleep(199)
        snapshot = schedule.snapshot()
    assert job.most == min(slots, 4)  # at most four runs overlap
    assert snapshot.overlaps == (0 if slots == 1 else len(job.starts) - 1)
    assert len(job.starts) == {1: 5, 2: 10, 5: 20}[slots]
    assert len(job.starts) + snapshot.skips == 20


@pytest.mark.row("runtime:R62")
@virtual
async def test_runs_after_a_stall_are_limited_to_free_slots() -> None:
    job = Job(5)
    schedule = Schedule("job", job, FixedRate(10), max_active=3, missed=bounded_catch_up(2))
    async with running_schedule(schedule):
        await trio.sleep(9)
        jump(70)  # ticks at 10 to 70
        await wait_all_tasks_blocked()
        snapshot = schedule.snapshot()
        assert (job.active, snapshot.active, snapshot.pending, snapshot.skips) == (3, 3, 2, 2)
        assert snapshot.overlaps == 2
        await trio.sleep(5.5)
    assert job.most == 3
    assert job.starts == [0, 79, 79, 79, 80 + 4, 80 + 4]


@pytest.mark.row("runtime:R65")
@pytest.mark.parametrize("missed", ["coalesce_latest", bounded_catch_up(1)])
@virtual
async def test_queued_run_starts_as_soon_as_the_previous_one_ends(missed: Any) -> None:
    job = Job(0, first=13)
    async with running_schedule(Schedule("job", job, FixedRate(10), missed=missed)) as schedule:
        await trio.sleep(19)
    assert job.starts == [0, 13]
    assert schedule.snapshot().last_start_delay == 3


# -- mismatches


@pytest.mark.row("runtime:R63")
@pytest.mark.parametrize("period", [0, -1, nan, float("inf"), 1e-6, True, "1", None])
@pytest.mark.parametrize("trigger", [FixedDelay, FixedRate])
@virtual
async def test_invalid_period_is_rejected(trigger: Any, period: Any) -> None:
    with pytest.raises(InvalidSchedule, match="period") as raised:
        trigger(period)
    assert raised.value.what == trigger.__name__


@pytest.mark.row("runtime:R63")
@pytest.mark.parametrize(
    "options",
    [{"max_active": 2}, {"missed": "coalesce_latest"}, {"missed": bounded_catch_up(2)}],
    ids=str,
)
@virtual
async def test_fixed_delay_rejects_fixed_rate_policies(options: Any) -> None:
    with pytest.raises(InvalidSchedule, match="FixedDelay"):
        Schedule("job", Job(), FixedDelay(1), **options)
    Schedule("job", Job(), FixedRate(1), **options)


@pytest.mark.parametrize(
    ("make", "field"),
    [
        (lambda: FixedRate(1, initial_delay=-1), "initial_delay"),
        (lambda: FixedDelay(1, jitter=nan), "jitter"),
        (lambda: FixedRate(1, jitter=2), "jitter"),
        (lambda: bounded_catch_up(0), "runs"),
        (lambda: bounded_catch_up(10_001), "runs"),
        (lambda: Schedule(" ", fails, FixedRate(1)), "name"),
        (lambda: Schedule("job", None, FixedRate(1)), "job"),  # type: ignore[arg-type]
        (lambda: Schedule("job", fails, 5), "trigger"),  # type: ignore[arg-type]
        (lambda: Schedule("job", fails, FixedRate(1), max_active=0), "max_active"),
        (lambda: Schedule("job", fails, FixedRate(1), max_active=True), "max_active"),
        (lambda: Schedule("job", fails, FixedRate(1), missed="later"), "missed"),  # type: ignore[arg-type]
        (lambda: Schedule("job", fails, FixedRate(1), max_run_time=0), "max_run_time"),
        (lambda: Schedule("job", fails, FixedRate(1), on_failure="ignore"), "on_failure"),  # type: ignore[arg-type]
    ],
)
@virtual
async def test_invalid_schedule_error_names_the_field(make: Callable[[], object], field: str) -> None:
    with pytest.raises(InvalidSchedule, match=f"{field} (must|takes)"):
        make()


# -- snapshots


@pytest.mark.row("runtime:R73")
@virtual
async def test_the_snapshot_has_histograms_of_run_times_and_start_delays() -> None:
    job = Job(0, first=25)
    async with running_schedule(Schedule("job", job, FixedRate(10), missed="coalesce_latest")) as schedule:
        await trio.sleep(34)
        snapshot = schedule.snapshot()
    assert (snapshot.name, snapshot.mode, snapshot.state, snapshot.running) == ("job", "fixed_rate", "running", False)
    assert snapshot.next_due == 6
    assert snapshot.run_times.bounds == (0.001, 0.01, 0.1, 1, 10, 60, 600, 3600)
    assert snapshot.run_times.counts == (2, 0, 0, 0, 0, 1, 0, 0, 0)  # one run of 25 s and two of 0 s
    assert (snapshot.run_times.count, snapshot.run_times.total) == (3, 25)
    assert (snapshot.last_elapsed, snapshot.max_elapsed) == (0, 25)
    assert snapshot.start_delays.counts == (2, 0, 0, 0, 1, 0, 0, 0, 0)  # the tick at 20 started at 25
    assert snapshot.last_start_delay == 0


@virtual
async def test_histogram_bucket_bounds_are_inclusive() -> None:
    async with running_schedule(Schedule("job", Job(10), FixedDelay(1))) as schedule:
        await trio.sleep(10.5)
        assert schedule.snapshot().run_times.counts == (0, 0, 0, 0, 1, 0, 0, 0, 0)


@virtual
async def test_an_idle_schedule_has_a_snapshot_too() -> None:
    snapshot = Schedule("job", fails, FixedDelay(1)).snapshot()
    assert (snapshot.state, snapshot.mode, snapshot.next_due, snapshot.running) == ("idle", "fixed_delay", None, False)
    assert (snapshot.last_elapsed, snapshot.max_elapsed, snapshot.last_start_delay) == (None, None, None)


@virtual
async def test_schedule_errors_suggest_a_fix() -> None:
    assert "another" in str(schedule_in_use("job"))
    assert re.search("run\\(\\)", str(ScheduleNotRunning("job", "idle")))
    assert leaves(InvalidSchedule("FixedRate", "period ...")) != []
