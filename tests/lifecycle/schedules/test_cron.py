"""Cron triggers, daylight saving time and clock jumps."""

import sys
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone
from typing import Any
from zoneinfo import ZoneInfo

import attrs
import pytest
import trio
from hypothesis import given, settings, strategies as st

from lifecycle import Cron, FixedRate, InvalidSchedule, MissedTicks, OperationalError, Schedule, bounded_catch_up
from lifecycle._schedules import _cron
from lifecycle._schedules._cron import MAX_TICKS_PER_POLL
from lifecycle._schedules._trigger import Now, TriggerState
from tests._scale import scaled
from tests.lifecycle._schedules import FakeWallClock, Job, running_schedule, utc, virtual

BERLIN = ZoneInfo("Europe/Berlin")
HOUR = 3600.0
DAY = 24 * HOUR


@pytest.fixture
def rare_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    """In a short run, read the wall clock less often, because each read during days of virtual time has a cost."""
    monkeypatch.setattr(_cron, "MAX_POLL_INTERVAL", scaled(1000.0, _cron.MAX_POLL_INTERVAL))


async def runs_of(cron: Cron, start: datetime, seconds: float, **options: Any) -> list[str]:
    """Return the schedule's run times in the time zone of `start`."""
    wall = FakeWallClock(start)
    job = Job(wall=wall)
    async with running_schedule(Schedule("job", job, cron, wall_clock=wall, **options)):
        await trio.sleep(seconds)
    return job.times


# -- expressions


@pytest.mark.row("runtime:R73")
@pytest.mark.usefixtures("rare_polls")
@virtual
async def test_a_schedule_runs_at_the_times_of_its_expression() -> None:
    times = await runs_of(Cron("15 9,17 * * MON-FRI"), utc(2026, 7, 3, 12), 4 * DAY)  # from a Friday
    assert times == ["03 17:15:00", "06 09:15:00", "06 17:15:00", "07 09:15:00"]
    times = await runs_of(Cron("*/20 0 12 3 7 *"), utc(2026, 7, 3, 11, 59, 59), 60)
    assert times == ["03 12:00:00", "03 12:00:20", "03 12:00:40"]


@pytest.mark.row("runtime:R73")
@pytest.mark.usefixtures("rare_polls")
@virtual
async def test_cron_uses_the_configured_time_zone() -> None:
    tokyo = ZoneInfo("Asia/Tokyo")
    for zone in ("Asia/Tokyo", tokyo, timezone(timedelta(hours=9))):
        start = utc(2026, 7, 3, 12)  # 21:00 in Tokyo
        times = await runs_of(Cron("0 3 * * *", zone), start.astimezone(tokyo), DAY)
        assert times == ["04 03:00:00"]


@pytest.mark.parametrize(
    ("expression", "mistake"),
    [
        ("61 * * * *", "minute"),
        ("* * * *", "fields"),
        ("0 0 30 2 *", "day-of-month"),
        ("", "fields"),
        ("0 9 * * MON, WED", "a space next to a `,`"),
        ("0 9 ,17 * * *", "a space next to a `,`"),
        ("0 9 * * MON - FRI", "a space next to a `-`"),
        ("* /5 * * * *", "a space next to a `/`"),
        ("0 9 * * MON WED", "bad month.* 1-12 or JAN-DEC.* six fields, so it begins with the seconds"),
        ("0 24 * * *", "bad hour.* 0-23"),
        ("0 0 9 * * * 2027", r"number of fields \(7\); write five"),
        (None, "string"),
        ("s3cr3t * * * *", "minute"),
    ],
)
def test_invalid_cron_expression_is_rejected(expression: Any, mistake: str) -> None:
    with pytest.raises(InvalidSchedule, match=mistake) as raised:
        Cron(expression)
    assert "s3cr3t" not in str(raised.value)


@pytest.mark.parametrize("zone", ["Mars/Olympus", "../../etc/passwd", "", 3])
def test_unknown_time_zone_is_rejected(zone: Any) -> None:
    with pytest.raises(InvalidSchedule, match=r"unknown time zone.*tzdata"):
        Cron("* * * * *", zone)
    with pytest.raises(InvalidSchedule, match="jitter"):
        Cron("* * * * *", jitter=-1)


def test_missing_cron_dependency_error_has_an_install_hint(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "cronsim", None)
    with pytest.raises(OperationalError, match=r"cronsim.*pip install cronsim tzdata"):
        Cron("* * * * *")

    assert FixedRate(1).period == 1  # the other triggers do not need it


@virtual
async def test_naive_wall_clock_is_rejected() -> None:
    with pytest.raises(InvalidSchedule, match="wall_clock"):
        await Schedule("job", Job(), Cron("* * * * *"), wall_clock=lambda: datetime(2026, 1, 1)).run()


# -- DST in 2026: 2:00 to 3:00 on March 29, and 3:00 back to 2:00 on October 25


@pytest.mark.row("runtime:R73")
@pytest.mark.usefixtures("rare_polls")
@virtual
async def test_fixed_time_skipped_by_dst_runs_after_the_gap() -> None:
    start = datetime(2026, 3, 28, 1, tzinfo=BERLIN)
    times = await runs_of(Cron("30 2 * * *", BERLIN), start, 2.5 * DAY)
    assert times == ["28 02:30:00", "29 03:00:00", "30 02:30:00"]
    times = await runs_of(Cron("0,15,30 2 * * *", BERLIN), start + timedelta(hours=12), DAY)
    assert times == ["29 03:00:00"]  # one run for all skipped times
    times = await runs_of(Cron("30 59 2 29 3 *", BERLIN), start, 2 * DAY)
    assert times == ["29 03:00:00"]  # likewise with a seconds field
    times = await runs_of(Cron("0 2,3 * * *", BERLIN), start + timedelta(hours=12), DAY)
    assert times == ["29 03:00:00"]  # two times that coincide


@pytest.mark.row("runtime:R73")
@pytest.mark.usefixtures("rare_polls")
@virtual
async def test_fixed_time_repeated_by_dst_runs_at_its_first_occurrence() -> None:
    start = datetime(2026, 10, 24, 12, tzinfo=BERLIN)
    wall = FakeWallClock(start)
    job = Job(wall=wall)
    async with running_schedule(Schedule("job", job, Cron("30 2 * * *", BERLIN), wall_clock=wall)):
        await trio.sleep(2 * DAY)
    assert job.times == ["25 02:30:00", "26 02:30:00"]
    assert job.starts == [14.5 * HOUR, 39.5 * HOUR]  # the first of the two; then a day of 25 hours
    times = await runs_of(Cron("15 30 2 25 10 *", BERLIN), start, DAY)
    assert times == ["25 02:30:15"]


@pytest.mark.row("runtime:R73")
@pytest.mark.parametrize(
    "start", [datetime(2026, 3, 28, 23, 45, tzinfo=BERLIN), datetime(2026, 10, 24, 23, 45, tzinfo=BERLIN)]
)
@virtual
async def test_interval_job_follows_elapsed_time_across_dst(start: datetime) -> None:
    for expression, period in [("0 * * * *", HOUR), ("*/15 * * * *", HOUR / 4), ("*/30 */10 * * * *", 30.0)]:
        wall = FakeWallClock(start)
        job = Job(wall=wall)
        async with running_schedule(Schedule("job", job, Cron(expression, BERLIN), wall_clock=wall)):
            await trio.sleep(6 * HOUR + 1)
        gaps = {after - before for before, after in zip(job.starts, job.starts[1:], strict=False)}
        assert gaps <= {period, 570.0}, expression  # the last one: from ..:00:30 to ..:10:00
        assert len(job.starts) == 6 * HOUR / (period if period > 30 else 300)


@pytest.mark.row("runtime:R73")
def test_repeated_dst_hour_runs_even_if_the_next_match_is_a_year_away() -> None:
    cron = Cron("*/30 2 25 6,10 *", BERLIN)
    found = [datetime(2026, 10, 25, 2, 20, tzinfo=BERLIN).timestamp()]
    for _ in range(4):
        found.append(cron.after(found[-1]))
    assert [f"{datetime.fromtimestamp(at, BERLIN):%Y-%m-%d %H:%M %Z}" for at in found[1:]] == [
        "2026-10-25 02:30 CEST",
        "2026-10-25 02:00 CET",
        "2026-10-25 02:30 CET",
        "2027-06-25 02:00 CEST",
    ]


zones = st.sampled_from(
    [
        ("Europe/Berlin", utc(2026, 3, 28)),
        ("Europe/Berlin", utc(2026, 10, 24)),
        ("America/New_York", utc(2026, 10, 31)),
        ("Australia/Lord_Howe", utc(2026, 4, 4)),  # a 30-minute transition
        ("Australia/Lord_Howe", utc(2026, 10, 3)),
        ("America/Sao_Paulo", utc(2018, 11, 3)),  # at midnight
        ("America/Sao_Paulo", utc(2018, 2, 17)),
        ("Pacific/Apia", utc(2011, 12, 29)),  # a skipped day
        ("Asia/Kathmandu", utc(2026, 1, 1)),
    ]
)
fields = st.tuples(
    st.sampled_from(["*", "*/7", "*/30", "0", "5,59", "15-20"]),
    st.sampled_from(["*", "*/2", "0-3", "2", "0,23", "1,2,3"]),
)


@pytest.mark.row("runtime:R73")
@settings(max_examples=scaled(6, 60))
@given(place=zones, expression=fields, minute=st.integers(0, 1439))
def test_ticks_around_dst_transitions_match_the_reference_model(
    place: tuple[str, datetime], expression: tuple[str, str], minute: int
) -> None:
    zone, day = ZoneInfo(place[0]), place[1]
    since = day + timedelta(minutes=minute)
    cron = Cron(f"{expression[0]} {expression[1]} * * *", zone)
    found: list[datetime] = []
    at = since.timestamp()
    while (at := cron.after(at)) <= (since + timedelta(days=2)).timestamp():
        found.append(datetime.fromtimestamp(at, UTC))
    assert found == brute_force_ticks(expression, zone, since, timedelta(days=2))


def brute_force_ticks(
    expression: tuple[str, str], zone: ZoneInfo, since: datetime, length: timedelta
) -> list[datetime]:
    """Compute the expected `Cron` ticks by checking every minute."""
    minutes, hours = numbers(expression[0], 60), numbers(expression[1], 24)
    fixed = "*" not in expression[0][:1] + expression[1][:1]
    begin = since - timedelta(days=2)
    found: list[datetime] = []
    done: set[datetime] = set()
    before = begin.astimezone(zone).replace(tzinfo=None)
    for number in range(1, 4 * 1440 + 1):
        at = begin + timedelta(minutes=number)
        local = at.astimezone(zone).replace(tzinfo=None)
        wanted = [local]
        if fixed and local > before:  # include times skipped by a DST gap
            wanted += [before + timedelta(minutes=n) for n in range(1, int((local - before).total_seconds()) // 60)]
        before = local
        due = [w for w in wanted if w.minute in minutes and w.hour in hours and not (fixed and w in done)]
        if due and since < at <= since + length:
            found.append(at)
        done.update(due)
    return found


def numbers(field: str, end: int) -> set[int]:
    if "-" in field:
        first, last = field.split("-")
        return set(range(int(first), int(last) + 1))
    if field.startswith("*"):
        return set(range(0, end, int(field[2:] or 1)))
    return {int(part) for part in field.split(",")}


# -- wall clock jumps


@pytest.mark.row("runtime:R73")
@pytest.mark.parametrize(("missed", "runs"), [("skip", 1), ("coalesce_latest", 2), (bounded_catch_up(3), 4)])
@virtual
async def test_forward_clock_jump_runs_once_and_applies_the_missed_tick_policy(missed: MissedTicks, runs: int) -> None:
    wall = FakeWallClock(utc(2026, 7, 3, 12, 0, 30))
    job = Job(wall=wall)
    async with running_schedule(Schedule("job", job, Cron("0 * * * *"), missed=missed, wall_clock=wall)) as schedule:
        await trio.sleep(10)
        wall.step(hours=9)
        await trio.sleep(31)  # long enough to detect the jump
        assert job.times[0][:5] == "03 21"
        assert len(job.times) == runs
        assert schedule.snapshot().skips == 9 - runs
        await trio.sleep(HOUR)
    assert job.times[runs:] == ["03 22:00:00"]


@pytest.mark.row("runtime:R73")
@virtual
async def test_forward_clock_jump_of_years_causes_no_burst_of_runs() -> None:
    wall = FakeWallClock(utc(1970, 1, 1))
    job = Job(wall=wall)
    async with running_schedule(Schedule("job", job, Cron("* * * * *"), wall_clock=wall)) as schedule:
        await trio.sleep(70)
        wall.step(days=20_000)
        await trio.sleep(200)
        assert schedule.snapshot().skips == MAX_TICKS_PER_POLL - 1
    assert [start for start in job.starts if start > 100] == [120, 180, 240]
    assert len(job.starts) == 5


@pytest.mark.row("runtime:R73")
@pytest.mark.parametrize("back", [{"seconds": 10}, {"minutes": 50}, {"hours": 2, "minutes": 59}])
@pytest.mark.usefixtures("rare_polls")
@virtual
async def test_backward_clock_jump_does_not_repeat_a_fixed_time(back: dict[str, float]) -> None:
    wall = FakeWallClock(utc(2026, 7, 3, 2, 59))
    job = Job(wall=wall)
    async with running_schedule(Schedule("job", job, Cron("0 3 * * *"), wall_clock=wall)):
        await trio.sleep(65)
        wall.step(**{unit: -amount for unit, amount in back.items()})
        await trio.sleep(DAY + 3 * HOUR)
    assert job.times == ["03 03:00:00", "04 03:00:00"]


@pytest.mark.row("runtime:R73")
@pytest.mark.usefixtures("rare_polls")
@virtual
async def test_large_backward_clock_jump_reschedules_from_the_new_time() -> None:
    wall = FakeWallClock(utc(2027, 7, 3, 2, 59))
    job = Job(wall=wall)
    async with running_schedule(Schedule("job", job, Cron("0 3 * * *"), wall_clock=wall)):
        await trio.sleep(65)
        wall.step(days=-365)
        await trio.sleep(2 * DAY)
    assert job.times == ["03 03:00:00", "04 03:00:00", "05 03:00:00"]


@pytest.mark.row("runtime:R73")
@virtual
async def test_interval_job_resynchronizes_after_a_backward_clock_jump() -> None:
    wall = FakeWallClock(utc(2026, 7, 3, 12, 0, 30))
    job = Job(wall=wall)
    async with running_schedule(Schedule("job", job, Cron("*/10 * * * *"), wall_clock=wall)):
        await trio.sleep(1200)  # 12:10, 12:20
        wall.step(minutes=-45)  # 11:35:30
        await trio.sleep(600)
        assert job.times[2:] == ["03 11:40:00"]
        wall.step(seconds=-30 - 5 * 60)  # 11:40:00, by less than a minute behind the last tick
        await trio.sleep(900)
    assert job.times == ["03 12:10:00", "03 12:20:00", "03 11:40:00", "03 11:50:00"]


@pytest.mark.row("runtime:R73")
@settings(max_examples=scaled(10, 50))
@given(steps=st.lists(st.tuples(st.floats(0, 7200), st.floats(-5, 5)), max_size=60))
def test_clock_slew_runs_each_tick_once(steps: list[tuple[float, float]]) -> None:
    cron = Cron("*/10 * * * *")
    last = TriggerState(Now(0.0, 1.0e9))
    time, wall, ticks = 0.0, 1.0e9, []
    first = cron.after(wall)
    for passed, adjusted in steps:
        time += passed
        wall += passed + adjusted
        look = cron.look(last, Now(time, wall), "job", 0)
        ticks += [look.due]
        last = attrs.evolve(last, tick=look.tick)
        assert time < look.wake <= time + 30
        reached = max(wall, last.tick.wall if last.tick is not None else 0)
        assert sum(ticks) == max(0, int((reached - first) // 600) + 1)


# -- schedule controls


@pytest.mark.row("runtime:R73")
@virtual
async def test_cron_supports_jitter_run_now_and_pause() -> None:
    wall = FakeWallClock(utc(2026, 7, 3, 12, 10, 30))
    job = Job(wall=wall)
    schedule = Schedule("job", job, Cron("0 * * * *", jitter=600), wall_clock=wall)
    async with running_schedule(schedule):
        await trio.sleep(3 * HOUR)
        assert [time[:6] for time in job.times] == ["03 13:", "03 14:", "03 15:"]
        minutes = [time[6:] for time in job.times]
        assert "00:00" <= min(minutes) < max(minutes) <= "10:00"
        assert len(set(minutes)) == 3
        schedule.run_now()
        await trio.sleep(1)
        assert job.times[3:] == ["03 15:10:30"]
        schedule.pause()
        await trio.sleep(2 * HOUR)
        schedule.resume()
        assert schedule.snapshot().passed_over == 2
        await trio.sleep(HOUR)
    assert [time[:6] for time in job.times[4:]] == ["03 18:"]
    assert schedule.snapshot().mode == "cron"


def test_wildcard_seconds_do_not_skip_the_day_of_the_spring_gap():
    eve = datetime(2027, 3, 27, 12, tzinfo=UTC).timestamp()
    assert Cron("*/30 30 2 * * *", "Europe/Berlin").after(eve) == datetime(2027, 3, 28, 1, tzinfo=UTC).timestamp()


# -- handovers within the jitter


@pytest.mark.parametrize("jitter", [0.5, 30, 60])
@virtual
async def test_handover_within_the_jitter_neither_drops_nor_repeats_a_run(jitter) -> None:
    async def runs(term):
        wall, cron = FakeWallClock(utc(2026, 7, 3, 11, 59, 30)), Cron("* * * * *", jitter=jitter)
        job = Job(wall=wall)
        for _ in range(210 // term):
            async with running_schedule(Schedule("job", job, cron, wall_clock=wall)):
                await trio.sleep(term)
        return job.times

    expected = await runs(210)
    assert len(expected) >= 3
    assert [await runs(term) for term in (5, 7, 30, 70)] == [expected] * 4


@virtual
async def test_snapshot_shows_a_run_whose_tick_preceded_the_start() -> None:
    job, wall = Job(), FakeWallClock(utc(2026, 7, 3, 3, 0, 1))
    async with running_schedule(Schedule("job", job, Cron("0 3 * * *", jitter=1800), wall_clock=wall)) as schedule:
        await trio.sleep(1)
        due = schedule.snapshot().next_due
        await trio.sleep(1800)
    assert job.starts == [pytest.approx(1 + due, abs=0.01)]


@pytest.mark.parametrize("field", ["9" * 5000, "*/" + "9" * 5000, "1," * 5000 + "1"], ids=["value", "step", "list"])
def test_an_expression_above_the_length_limit_is_invalid(field: str) -> None:
    with pytest.raises(InvalidSchedule, match="characters, but the limit is 4000"):
        Cron(f"{field} * * * *")


def test_an_expression_at_the_length_limit_is_parsed() -> None:
    assert Cron("0" * 3991 + "5 * * * *").after(0) == 300
    assert Cron("0" * 1900 + "58-" + "0" * 1900 + " * * * *").after(0) == 58 * 60
    with pytest.raises(InvalidSchedule, match="cannot parse"):
        Cron("0" * 1990 + "-" + "0" * 1990 + "! * * * *")


@given(st.text("019*/-,#LW?\u00b2\u0667", min_size=1, max_size=5), st.integers(0, 5))
def test_any_field_is_valid_or_raises_invalid_schedule(field: str, place: int) -> None:
    fields = ["*"] * 6
    fields[place] = field
    with suppress(InvalidSchedule):
        assert Cron(" ".join(fields)).after(0) > 0
