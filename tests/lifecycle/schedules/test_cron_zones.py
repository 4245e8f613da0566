"""A cron trigger has the same ticks with any implementation of a time zone as with `zoneinfo`."""

from datetime import UTC, datetime, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo

import dateutil.tz
import pendulum
import pytest
import pytz

from lifecycle import Cron, InvalidSchedule

HOUR = timedelta(hours=1)


class Berlin(tzinfo):
    """A zone as written before PEP 495: it ignores `fold`, and inherits `fromutc`."""

    def utcoffset(self, moment):
        return HOUR + self.dst(moment)

    def dst(self, moment):
        start, end = (datetime(moment.year, month, 31, 2) for month in (3, 10))
        start, end = (day - timedelta(days=day.isoweekday() % 7) for day in (start, end))
        return HOUR if start <= moment.replace(tzinfo=None) < end else timedelta()


CHANGES = [
    ("Europe/Berlin", "2026-03-29"),
    ("Europe/Berlin", "2026-10-25"),
    ("America/New_York", "2026-03-08"),
    ("America/New_York", "2026-11-01"),
    ("Europe/Dublin", "2026-10-25"),  # Its DST is negative.
    ("Australia/Lord_Howe", "2026-04-05"),  # by half an hour
    ("Australia/Lord_Howe", "2026-10-04"),
    ("America/Sao_Paulo", "2018-11-04"),  # at midnight
    ("America/Sao_Paulo", "2018-02-18"),
    ("Pacific/Apia", "2011-12-30"),  # a skipped day
]


def ticks(zone, day):
    """Return the ticks of several expressions from two days before `day` to two days after it."""
    middle, found = datetime.fromisoformat(day).replace(tzinfo=UTC).timestamp(), {}
    for expression in ("0 3 * * *", "0,15,45 0-2,23 * * *", "*/30 1,2 * * *"):
        cron, at = Cron(expression, zone), middle - 2 * 86_400
        while (at := cron.after(at)) < middle + 2 * 86_400:
            found.setdefault(expression, []).append(datetime.fromtimestamp(at, UTC))
    assert len(found) == 3
    return found


@pytest.mark.parametrize(
    "load",
    [
        pytz.timezone,
        lambda name: pytz.timezone(name).localize(datetime(2026, 7, 1)).tzinfo,
        dateutil.tz.gettz,
        pendulum.timezone,
    ],
    ids=["pytz", "pytz-localized", "dateutil", "pendulum"],
)
def test_a_zone_of_another_library_has_the_same_ticks(load):
    for name, day in CHANGES:
        assert ticks(load(name), day) == ticks(ZoneInfo(name), day), (name, day)


@pytest.mark.parametrize("zone", [Berlin(), dateutil.tz.tzstr("CET-1CEST,M3.5.0,M10.5.0/3")], ids=["class", "tzstr"])
def test_a_zone_that_is_made_of_rules_has_the_same_ticks(zone):
    for name, day in CHANGES[:2]:
        assert ticks(zone, day) == ticks(ZoneInfo(name), day)


def test_a_fixed_offset_has_the_same_ticks():
    offset = timedelta(minutes=345)
    zones = pytz.FixedOffset(345), dateutil.tz.tzoffset(None, offset), pendulum.fixed_timezone(20_700), timezone(offset)
    for zone in zones:
        assert ticks(zone, "2026-03-29") == ticks(ZoneInfo("Asia/Kathmandu"), "2026-03-29"), zone


def test_a_skipped_day_runs_once_when_the_next_begins():
    apia = ZoneInfo("Pacific/Apia")
    found = [f"{tick.astimezone(apia):%d %H:%M}" for tick in ticks(pytz.timezone(apia.key), "2011-12-30")["0 3 * * *"]]
    assert found == ["28 03:00", "29 03:00", "31 00:00", "31 03:00", "01 03:00"]


def test_a_zone_that_cannot_convert_from_utc_is_rejected_at_once():
    class Incomplete(tzinfo):
        def utcoffset(self, moment):
            return HOUR

    with pytest.raises(InvalidSchedule, match=r"cannot convert from UTC .*dst"):
        Cron("0 3 * * *", Incomplete())
