"""A sans-I/O timer heap and the arithmetic for periodic timers. All times are in seconds."""

import heapq
import math
import sys
from datetime import timedelta

import attrs

from actors._errors import InvalidSetting
from lifecycle._util._validation import is_number

MIN_PERIOD = 1e-6
_MAX_FLOAT = sys.float_info.max


@attrs.define(eq=False)
class TimerEntry[P]:
    """An entry in a `TimerQueue`."""

    due: float
    sequence: int
    payload: P


class TimerQueue[P]:
    """A heap of timers, ordered by due time and then by insertion.

    Cancellation takes amortized constant time and releases the payload immediately. The heap never holds more cancelled
    keys than live ones.
    """

    __slots__ = ("_heap", "_live", "_sequence")

    def __init__(self) -> None:
        self._heap: list[tuple[float, int]] = []
        self._live: dict[int, TimerEntry[P]] = {}  # by sequence number; other heap keys are cancelled
        self._sequence = 0

    def __len__(self) -> int:
        return len(self._live)

    def add(self, due: float, payload: P) -> TimerEntry[P]:
        """Add a timer. `due` may be in the past or `math.inf`; NaN raises `ValueError`."""
        if math.isnan(due):
            raise ValueError("Timer due time must not be NaN")
        self._sequence = sequence = self._sequence + 1
        self._live[sequence] = entry = TimerEntry(due, sequence, payload)
        heapq.heappush(self._heap, (due, sequence))
        return entry

    def cancel(self, entry: TimerEntry[P]) -> bool:
        """Cancel a timer. Return False if it was already popped or cancelled."""
        if self._live.get(entry.sequence) is not entry:
            return False
        del self._live[entry.sequence]
        if self._heap[-1][1] == entry.sequence:  # usual for a timeout, which is the latest timer and soon cancelled
            self._heap.pop()
        if len(self._heap) > 2 * len(self._live):
            self._compact()
        return True

    def pop_due(self, now: float) -> list[TimerEntry[P]]:
        """Remove and return the timers due at or before `now`, in order."""
        due: list[TimerEntry[P]] = []
        while self._heap and self._heap[0][0] <= now:
            _, sequence = heapq.heappop(self._heap)
            entry = self._live.pop(sequence, None)
            if entry is not None:
                due.append(entry)
        if len(self._heap) > 2 * len(self._live):
            self._compact()
        return due

    def next_due(self) -> float:
        """Return the earliest due time, or `math.inf` if the queue is empty."""
        while self._heap and self._heap[0][1] not in self._live:
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else math.inf

    def _compact(self) -> None:
        # A rebuild removes at least half of the keys, so its cost is amortized over the cancellations.
        self._heap = [key for key in self._heap if key[1] in self._live]
        heapq.heapify(self._heap)


@attrs.frozen
class Tick:
    """A fixed-rate tick, due at `first + number * period`. `missed` counts the ticks skipped just before it."""

    number: int
    due: float
    missed: int


def fixed_rate(first: float, period: float, number: int, now: float) -> Tick:
    """Return the first tick after tick `number` that is due at or after `now`.

    Due times are computed from `first`, so rounding errors do not accumulate.
    """
    following = number + 1
    # Correct for floating-point error, which can shift the quotient by one.
    reached = math.ceil((now - first) / period)
    if first + (reached - 1) * period >= now:
        reached -= 1
    elif first + reached * period < now:
        reached += 1
    chosen = max(following, reached)
    return Tick(chosen, first + chosen * period, chosen - following)


def check_delay(delay: float | timedelta) -> float:
    """Return `delay` in seconds. Raises `InvalidSetting` unless it is finite and not negative."""
    if (type(delay) is float or type(delay) is int) and 0 <= delay <= _MAX_FLOAT:  # the common case, without a call
        return delay
    if is_number(delay) and delay >= 0:
        return delay
    if isinstance(delay, timedelta):
        return check_delay(delay.total_seconds())
    raise InvalidSetting(f"Timer delay must be a finite number of seconds, at least 0 (got {delay!r})")


def check_period(period: float) -> None:
    """Raise `InvalidSetting` unless `period` is finite and at least one microsecond."""
    if not is_number(period) or period < MIN_PERIOD:
        raise InvalidSetting(
            f"Timer period must be a finite number of seconds, at least {MIN_PERIOD:f} (got {period!r})"
        )
