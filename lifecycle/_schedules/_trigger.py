"""Fixed-delay and fixed-rate triggers.

Triggers are pure functions. Given the previous `TriggerState` and the current time, they return a `TriggerResult` with
the due ticks and the time of the next poll.
"""

import math
from hashlib import blake2b
from typing import ClassVar

import attrs

from lifecycle._errors import InvalidSchedule
from lifecycle._util._durations import to_seconds
from lifecycle._util._validation import is_number

MIN_PERIOD = 0.001
"""The minimum period in seconds, which prevents a busy loop."""


@attrs.frozen
class Now:
    """The current Trio time and Unix time."""

    time: float
    wall: float


@attrs.frozen
class Tick:
    """One instant at which a schedule was due."""

    number: int
    """The tick's index, starting at 0."""
    time: float
    """The due time on Trio's clock, without jitter."""
    anchor: float = 0.0
    """The time of tick 0. Computing each tick from it avoids drift."""
    wall: float = 0.0
    """The Unix time, for cron triggers."""


@attrs.frozen
class TriggerState:
    """The history that a trigger needs to compute the next tick."""

    begun: Now
    """The time at which the schedule started."""
    tick: Tick | None = None
    """The last consumed tick."""
    ended: float | None = None
    """The end of the last run, on Trio's clock."""


@attrs.frozen
class TriggerResult:
    """The result of polling a trigger."""

    due: int
    """The number of ticks since the last poll."""
    tick: Tick | None
    """The latest consumed tick, to pass to the next poll."""
    expected: float
    """The intended start time for that tick, on Trio's clock and including jitter."""
    upcoming: float
    """The start time of the next run, or `inf` if unknown or never."""
    wake: float
    """The time of the next poll, or `inf` to wait until a run finishes."""


@attrs.frozen
class FixedDelay:
    """A trigger that fires after `initial_delay` seconds, and then `period` seconds after each run finishes.

    Each wait is extended by up to `jitter` seconds, derived deterministically from the schedule's name and the run
    number. Raises `InvalidSchedule` for a period below one millisecond.
    """

    period: float = attrs.field(converter=to_seconds)
    initial_delay: float = attrs.field(default=0.0, converter=to_seconds)
    jitter: float = attrs.field(default=0.0, converter=to_seconds)

    mode: ClassVar[str] = "fixed_delay"
    on_grid: ClassVar[bool] = False

    def __attrs_post_init__(self) -> None:
        _check_times(self)

    def look(self, last: TriggerState, now: Now, name: str, active: int) -> TriggerResult:
        """Return whether a tick is due, and when to poll again. No tick is due while a run is active."""
        number = 0 if last.tick is None else last.tick.number + 1
        start = last.begun.time + self.initial_delay if last.ended is None else last.ended + self.period
        start += offset(name, number, self.jitter)
        if active:
            return TriggerResult(0, last.tick, start, math.inf, math.inf)
        if now.time < start:
            return TriggerResult(0, last.tick, start, start, start)
        return TriggerResult(1, Tick(number, start), start, math.inf, math.inf)


@attrs.frozen
class FixedRate:
    """A trigger that fires after `initial_delay` seconds and then every `period` seconds, without drift.

    Slow or late runs do not shift later ticks. Each run is delayed by up to `jitter` seconds (at most `period`),
    derived deterministically from the schedule's name and the tick number. Raises `InvalidSchedule` for a period below
    one millisecond.

    Example::

        async def sample():
            times.append(trio.current_time())
            if len(times) == 3:
                schedule.stop()

        times, start = [], trio.current_time()
        schedule = Schedule("sample", sample, FixedRate(0.02, initial_delay=0.01))
        await schedule.run()
        assert times[2] - start > 0.04  # The ticks are at 0.01, 0.03 and 0.05 s.
    """

    period: float = attrs.field(converter=to_seconds)
    initial_delay: float = attrs.field(default=0.0, converter=to_seconds)
    jitter: float = attrs.field(default=0.0, converter=to_seconds)

    mode: ClassVar[str] = "fixed_rate"
    on_grid: ClassVar[bool] = True

    def __attrs_post_init__(self) -> None:
        _check_times(self)
        if self.jitter > self.period:
            raise InvalidSchedule(self.__class__.__name__, "jitter must not exceed period")

    def look(self, last: TriggerState, now: Now, name: str, active: int) -> TriggerResult:
        """Return the ticks that are due since `last`, and when to poll again."""
        tick = last.tick
        anchor, number = (last.begun.time + self.initial_delay, -1) if tick is None else (tick.anchor, tick.number)
        reached = max(number, self._reached(anchor, now.time))
        if reached > number and self._start(anchor, reached, name) > now.time:
            reached -= 1  # still in its jitter; the previous tick is due because jitter <= period
        upcoming = self._start(anchor, reached + 1, name)
        if reached == number:
            return TriggerResult(0, tick, upcoming, upcoming, upcoming)
        taken = Tick(reached, anchor + reached * self.period, anchor)
        return TriggerResult(reached - number, taken, self._start(anchor, reached, name), upcoming, upcoming)

    def _reached(self, anchor: float, now: float) -> int:
        """Return the index of the last tick at or before `now`, which is negative before the first tick."""
        number = math.floor((now - anchor) / self.period)
        while anchor + number * self.period > now:
            number -= 1
        while anchor + (number + 1) * self.period <= now:
            number += 1
        return number

    def _start(self, anchor: float, number: int, name: str) -> float:
        return anchor + number * self.period + offset(name, number, self.jitter)


def offset(name: str, number: int, jitter: float) -> float:
    """Return a uniform, deterministic delay from 0 to `jitter` seconds for this name and tick number."""
    if not jitter:
        return 0.0
    digest = blake2b(f"{number}:{name}".encode("utf-8", "surrogatepass"), digest_size=8).digest()
    return jitter * (int.from_bytes(digest, "big") / 2**64)


def _check_times(trigger: FixedDelay | FixedRate) -> None:
    what = trigger.__class__.__name__
    if not is_number(trigger.period, MIN_PERIOD):
        raise InvalidSchedule(what, f"period must be a finite number of seconds, at least {MIN_PERIOD}")
    if not is_number(trigger.initial_delay, 0):
        raise InvalidSchedule(what, "initial_delay must be a finite number of seconds, at least 0")
    if not is_number(trigger.jitter, 0):
        raise InvalidSchedule(what, "jitter must be a finite number of seconds, at least 0")
