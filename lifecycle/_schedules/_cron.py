"""The cron trigger, with time zone and daylight saving time (DST) handling.

`cronsim` parses expressions and is given only naive or UTC times. This module handles clock changes itself, so that
they are treated consistently.

A zone is only ever asked to convert from UTC, which every `tzinfo` does correctly. Attaching it to a local time is not
portable: pytz then uses the local mean time of the 19th century, and libraries disagree about gaps and `fold`.
"""

import math
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, tzinfo
from itertools import islice, pairwise, takewhile
from typing import ClassVar
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError, available_timezones

import attrs

from lifecycle._errors import InvalidSchedule, OperationalError
from lifecycle._util._durations import to_seconds
from lifecycle._util._validation import is_number

from ._cron_syntax import expand, explain, warn_about_steps, warn_about_weekday_numbers
from ._trigger import Now, Tick, TriggerResult, TriggerState, offset

MAX_POLL_INTERVAL = 30.0
"""Maximum seconds between reads of the wall clock, which can be adjusted at any time."""

MAX_TICKS_PER_POLL = 1000
"""Maximum ticks counted per poll. More imply a clock jump, and the excess is ignored."""

SET_BACK_FIXED = 3 * 3600.0
"""The largest backward clock jump, in seconds, that does not repeat a fixed-time job."""

SET_BACK_REPEATING = 60.0
"""The corresponding limit for jobs with a wildcard minute or hour."""

SECOND = timedelta(seconds=1)
HOUR = timedelta(hours=1)
DAY = timedelta(days=1)
MAX_OFFSET_CHANGE = timedelta(hours=26)
"""The largest UTC offset change: a move across the date line plus DST."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@attrs.frozen
class Cron:
    """A trigger that fires when the time in `zone` matches a cron expression: five fields, or six with seconds first.

    The crontab shorthands, such as `@daily`, work too, and a range can wrap around, as in `FRI-MON`. A step that is
    larger than its field, such as `*/90` for minutes, matches only the first value and logs a warning. Either day
    field can be `?`, which means `*`. `zone` is an IANA name, in any letter case, or any `tzinfo`. The expression can
    have up to 4,000 characters.

    Some forms select one day of each month. In the day of the month, `L` is the last day, and `LW` the last weekday
    (Monday to Friday). In the day of the week, `FRI#2` is the second Friday, and `5L` the last one; that form needs the
    weekday's number.

    Across daylight saving time changes, a job with a fixed minute and hour runs once: a skipped time runs right after
    the gap, and a repeated time runs on its first occurrence. A job whose minute or hour starts with `*` follows
    elapsed time.

    If the wall clock jumps forward, one missed tick runs immediately (given a free slot) and the `missed` policy
    handles the rest. If it jumps backward, ticks are not repeated unless the jump exceeds three hours (one minute for
    wildcard jobs); then the schedule restarts from the new time. Jumps are detected within 30 seconds.

    `jitter` delays each run by up to that many seconds, and must not exceed the shortest interval between ticks. The
    delay depends only on the schedule's name and the tick, so a schedule that starts during it still makes that run.
    Raises `InvalidSchedule`, or `OperationalError` without the `cron` extra.

    Example::

        from datetime import datetime

        weekdays = Cron("30 9 * * MON-FRI", zone="Europe/Berlin")
        saturday = datetime.fromisoformat("2030-01-05T12:00+01:00")
        monday = datetime.fromisoformat("2030-01-07T09:30+01:00")
        assert weekdays.after(saturday.timestamp()) == monday.timestamp()
    """

    expression: str
    zone: str | tzinfo = "UTC"
    jitter: float = attrs.field(default=0.0, converter=to_seconds)
    _tz: tzinfo = attrs.field(init=False, repr=False, eq=False)
    _fixed: bool = attrs.field(init=False, repr=False, eq=False)
    _known: list[tuple[float, float]] = attrs.field(init=False, repr=False, eq=False, factory=list)

    mode: ClassVar[str] = "cron"
    on_grid: ClassVar[bool] = True

    def __attrs_post_init__(self) -> None:
        if not is_number(self.jitter, 0):
            raise InvalidSchedule("Cron", "jitter must be a finite number of seconds, at least 0")
        object.__setattr__(self, "_tz", _zone(self.zone))
        if next(_matches(self.expression, datetime(2000, 1, 1)), None) is None:
            raise InvalidSchedule("Cron", "the expression never matches")
        warn_about_steps(self.expression)
        warn_about_weekday_numbers(self.expression)
        time_of_day = expand(self.expression).split()[-5:-3]  # minute and hour
        object.__setattr__(self, "_fixed", not any(field.startswith("*") for field in time_of_day))
        if self.jitter > 1 and self.jitter > (interval := _shortest_interval(self.expression)):
            problem = (
                f"jitter must not exceed the shortest interval between ticks, {interval:g} s (got {self.jitter:g})"
            )
            raise InvalidSchedule("Cron", problem)

    @property
    def tzinfo_(self) -> tzinfo:
        """The resolved `zone`."""
        return self._tz

    def look(self, last: TriggerState, now: Now, name: str, active: int) -> TriggerResult:
        """Return the ticks that are due since `last`, and when to poll again."""
        tick = last.tick or Tick(-1, last.begun.time, wall=self._mark_at(last.begun.wall, name))
        if tick.wall - now.wall > (SET_BACK_FIXED if self._fixed else SET_BACK_REPEATING):
            tick = Tick(tick.number, now.time, wall=self._mark_at(now.wall, name))
        due, mark = 0, tick.wall
        upcoming = self.after(mark)
        while due < MAX_TICKS_PER_POLL and self._start(upcoming, name) <= now.wall:
            due += 1
            mark = upcoming
            upcoming = self.after(mark)
        if due == MAX_TICKS_PER_POLL:
            mark = max(mark, now.wall - self.jitter)
            upcoming = self.after(mark)
        if due:
            tick = Tick(tick.number + due, now.time - (now.wall - mark), wall=mark)
        expected = now.time - (now.wall - self._start(mark, name))
        left = self._start(upcoming, name) - now.wall
        # Sleep at least a millisecond, because the two clocks differ slightly.
        return TriggerResult(due, tick, expected, now.time + left, now.time + min(max(left, 0.001), MAX_POLL_INTERVAL))

    def after(self, wall: float) -> float:
        """Return the Unix time of the first tick after Unix time `wall`, or `inf` if there is none within 50 years."""
        if self._known and self._known[0][0] == wall:
            return self._known[0][1]
        found = self._after(wall)
        self._known[:] = [(wall, found)]
        return found

    def _mark_at(self, wall: float, name: str) -> float:
        """Return the time after which ticks count for a schedule that starts at `wall`.

        An earlier tick counts if its run is still to come, because a previous leader cannot have started it.
        """
        mark = wall - self.jitter
        while self._start(tick := self.after(mark), name) <= wall:
            mark = tick
        return mark

    def _start(self, tick: float, name: str) -> float:
        return tick + offset(name, int(tick), self.jitter) if math.isfinite(tick) else tick

    def _after(self, wall: float) -> float:
        since = _at(math.floor(wall))
        if not self._fixed:
            return self._after_in_real_time(since)
        for local in _matches(self.expression, _local(since, self._tz)):
            found = _posix(_instant(local, self._tz))
            if found > wall:
                return found
        return math.inf

    def _after_in_real_time(self, since: datetime) -> float:
        """Search at a constant UTC offset, restarting wherever the offset changes."""
        utc_offset = _utc_offset(since, self._tz)
        while True:
            local = next(_matches(self.expression, since.replace(tzinfo=None) + utc_offset), None)
            if local is None:
                return math.inf
            found = (local - utc_offset).replace(tzinfo=UTC)
            beyond = _find_other_offset(since, found, utc_offset, self._tz)
            if beyond is None:
                return _posix(found)
            change = _find_transition(since, beyond, utc_offset, self._tz)
            since, utc_offset = change - SECOND, _utc_offset(change, self._tz)


def _zone(zone: object) -> tzinfo:
    if isinstance(zone, tzinfo):
        try:
            _local(datetime(2000, 1, 1, tzinfo=UTC), zone)
        except (NotImplementedError, TypeError, ValueError) as exc:
            mistake = f"the time zone cannot convert from UTC ({exc}). Use an IANA name such as Europe/Berlin"
            raise InvalidSchedule("Cron", mistake) from exc
        return zone
    name = str(zone).strip()
    if name.upper() == "UTC":
        return UTC
    try:
        return ZoneInfo(name)
    except (ZoneInfoNotFoundError, ValueError, OSError) as exc:
        for known in available_timezones():
            if known != name and known.lower() == name.lower():
                return ZoneInfo(known)
        mistake = "unknown time zone. Use an IANA name such as UTC or Europe/Berlin, or pip install tzdata"
        raise InvalidSchedule("Cron", mistake) from exc


def _matches(expression: object, since: datetime) -> Iterator[datetime]:
    """Iterate over the matching naive or UTC times after `since`."""
    try:
        from cronsim import CronSim, CronSimError  # noqa: PLC0415 (it may be missing)
    except ImportError as exc:
        raise OperationalError("Cron requires cronsim. Install it with: pip install cronsim tzdata") from exc
    if not isinstance(expression, str):
        raise InvalidSchedule("Cron", "expression must be a string")
    try:
        return CronSim(expand(expression), since)
    except CronSimError as exc:
        # Safe to include: cronsim's messages name a field and never quote the input.
        raise InvalidSchedule("Cron", f"cannot parse the expression: {explain(expression, str(exc).lower())}") from exc


def _shortest_interval(expression: str) -> float:
    """Return the fewest seconds between two consecutive ticks, ignoring daylight saving time.

    Each field is expanded alone, because a day can have 86,400 ticks. Dates are sampled over their first 400 matches.
    """
    second, minute, hour, *date = ["0", *expand(expression).split()][-6:]
    start = datetime(2000, 1, 1)
    shortest = math.inf
    span = 0.0  # from the first to the last tick that the smaller fields produce
    for part, cycle in (
        (f"{second} * * * * *", 60.0),
        (f"{minute} * * * *", 3600.0),
        (f"0 {hour} * * *", 86400.0),
        (f"0 0 {' '.join(date)}", 28 * 365.25 * 86400),  # the calendar repeats after 28 years
    ):
        times = ((match - start).total_seconds() for match in islice(_matches(part, start - SECOND), 400))
        offsets = list(takewhile(cycle.__gt__, times)) or [0.0]
        shortest = min([shortest, *(later - earlier - span for earlier, later in pairwise(offsets))])
        span += offsets[-1] - offsets[0]
    return shortest


# -- local time. Instants are in UTC; local times have no zone.


def _at(wall: float) -> datetime:
    return _EPOCH + timedelta(seconds=wall)


def _posix(instant: datetime) -> float:
    return (instant - _EPOCH).total_seconds()


def _local(instant: datetime, tz: tzinfo) -> datetime:
    return instant.astimezone(tz).replace(tzinfo=None)


def _utc_offset(instant: datetime, tz: tzinfo) -> timedelta:
    # Not `utcoffset()`: in a repeated hour, that is wrong for a zone that does not set `fold`.
    return _local(instant, tz).replace(tzinfo=UTC) - instant


def _instant(local: datetime, tz: tzinfo) -> datetime:
    """Convert a local time to UTC: the first occurrence if ambiguous, or the end of the gap if nonexistent."""
    as_utc = local.replace(tzinfo=UTC)
    # An offset is less than a day, so these are the offsets before and after any change that concerns `local`.
    offsets = {_utc_offset(as_utc + days * DAY, tz) for days in (-1, 0, 1)}
    candidates = sorted(as_utc - each for each in offsets)
    for instant in candidates:
        if _local(instant, tz) == local:
            return instant
    return _find_transition(candidates[0], candidates[-1], _utc_offset(candidates[0], tz), tz)


def _find_other_offset(since: datetime, until: datetime, utc_offset: timedelta, tz: tzinfo) -> datetime | None:
    """Return a time in (`since`, `until`] with a different UTC offset, or None if no change is relevant.

    A backward change soon after `since` repeats earlier local times, so that range is probed hourly. Later changes
    repeat only times after the match.
    """
    at = since + HOUR
    soon = min(until, since + MAX_OFFSET_CHANGE)
    while at < soon:
        if _utc_offset(at, tz) != utc_offset:
            return at
        at += HOUR
    return until if _utc_offset(until, tz) != utc_offset else None


def _find_transition(since: datetime, until: datetime, utc_offset: timedelta, tz: tzinfo) -> datetime:
    """Bisect for the first second after `since` with a different UTC offset. `until` must have one."""
    low, high = 0, math.ceil((until - since).total_seconds())
    while high - low > 1:
        middle = (low + high) // 2
        if _utc_offset(since + timedelta(seconds=middle), tz) == utc_offset:
            low = middle
        else:
            high = middle
    return since + timedelta(seconds=high)
