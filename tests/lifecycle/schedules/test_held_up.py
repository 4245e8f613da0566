"""A run that holds up its schedule is logged once, and a healthy schedule never is."""

import math
import time
from datetime import UTC, datetime, timedelta

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from lifecycle import Cron, FixedDelay, FixedRate, Schedule

HOUR = 3600


async def hours_of_warnings(caplog, trigger, durations, **options):
    """Run a schedule for four days, whose runs take `durations` and then a second. Return the hour of each warning."""

    async def job():
        await trio.sleep(next(remaining, 1))

    def now():
        return datetime(2027, 1, 1, tzinfo=UTC) + timedelta(seconds=trio.current_time())

    def record_hour(record):
        if "starts no runs" in record.getMessage():
            hours.append(trio.current_time() / HOUR)
        return True

    remaining, hours = iter(durations), []
    caplog.handler.addFilter(record_hour)
    try:
        with trio.move_on_after(96 * HOUR):
            await Schedule("prices", job, trigger, wall_clock=now, **options).run()
    finally:
        caplog.handler.removeFilter(record_hour)
    return hours


@pytest.mark.parametrize(
    ("trigger", "durations", "options", "hour"),
    [
        (FixedRate(1800), [math.inf], {}, 1),
        (FixedRate(24 * HOUR), [math.inf], {}, 24),
        (Cron("30 */6 * * *"), [math.inf], {}, 6.5),
        (FixedRate(HOUR), [0.9 * HOUR, math.inf], {}, 2.8),
        (FixedRate(HOUR), [math.inf, math.inf], {"max_active": 2}, 2),
    ],
)
async def test_a_hung_run_is_logged_once(autojump_clock, caplog, trigger, durations, options, hour):
    assert await hours_of_warnings(caplog, trigger, durations, **options) == [pytest.approx(hour, abs=0.02)]


@pytest.mark.parametrize(("delay", "hour"), [(1800, 1), (24 * HOUR, 24)])
async def test_a_hung_run_of_a_fixed_delay_is_logged_once(mock_clock, nursery, caplog, delay, hour):
    schedule = Schedule("prices", trio.sleep_forever, FixedDelay(delay))
    nursery.start_soon(schedule.run)
    counts = []
    for seconds in 0, hour * HOUR - 1, 2, 96 * HOUR:
        mock_clock.jump(seconds)
        await wait_all_tasks_blocked()
        counts.append(caplog.text.count("schedule prices starts no runs"))
    assert counts == [0, 0, 1, 1]


async def test_the_warning_does_not_move_a_virtual_clock(autojump_clock, caplog):
    async def job():
        await trio.to_thread.run_sync(time.sleep, 0.02)
        ends.append(trio.current_time())
        if len(ends) == 3:
            schedule.stop()

    ends, schedule = [], Schedule("backup", job, FixedDelay(60))
    await schedule.run()
    assert (ends, caplog.messages) == ([0, 60, 120], [])


@pytest.mark.parametrize(
    ("trigger", "durations", "options"),
    [
        (FixedRate(600), [0.9 * HOUR] * 5, {}),
        (FixedRate(24 * HOUR), [20 * HOUR] * 3, {}),
        (FixedDelay(24 * HOUR), [5 * HOUR], {}),
        (FixedRate(HOUR), [math.inf], {"max_active": 2}),
        (FixedRate(HOUR), [math.inf], {"max_run_time": 5 * HOUR}),
        (FixedRate(HOUR), [math.inf], {"max_run_time": math.inf}),
    ],
)
async def test_a_long_run_that_is_expected_is_not_logged(autojump_clock, caplog, trigger, durations, options):
    assert await hours_of_warnings(caplog, trigger, durations, **options) == []
