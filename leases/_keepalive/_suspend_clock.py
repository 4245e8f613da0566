"""Measurement of system suspend time, which counts against leases but not on Trio's clock."""

import sys
import time
from typing import final

from lifecycle._util._environment import simulated_environment

NOISE = 0.01
"""Differences below this many seconds are measurement noise."""

# Pairs of clocks: the first keeps running while the machine is suspended, and the second stops.
_CLOCKS = (
    ("CLOCK_BOOTTIME", "CLOCK_MONOTONIC"),  # Linux
    ("CLOCK_MONOTONIC_RAW", "CLOCK_UPTIME_RAW"),  # macOS
)


def _offset() -> float:
    """Return the seconds of suspension since boot, or 0 on unsupported platforms and simulated hosts."""
    if simulated_environment() is not None:
        return 0.0
    for running, stopping in _CLOCKS:
        try:
            return _difference(getattr(time, running), getattr(time, stopping))
        except AttributeError, OSError:
            continue
    return 0.0


def _difference(running: int, stopping: int) -> float:
    """Return the difference of two clocks in seconds, retrying if the thread was preempted between reads."""
    closest, offset = sys.maxsize, 0
    for _ in range(3):
        before = time.clock_gettime_ns(stopping)
        total = time.clock_gettime_ns(running)
        after = time.clock_gettime_ns(stopping)
        if after - before < closest:
            closest, offset = after - before, total - (before + after) // 2
        if closest < 1_000_000:
            break
    return offset / 1e9


@final
class SuspendMeter:
    """A callable that returns the seconds the machine has been suspended since the meter was created.

    It returns 0 except on Linux and macOS. SIGSTOP is not a suspension: Trio's clock counts that time.
    """

    __slots__ = ("_start", "_total")

    def __init__(self) -> None:
        self._start = _offset()
        self._total = 0.0

    def __call__(self) -> float:
        total = _offset() - self._start
        if total - self._total > NOISE:
            self._total = total
        return self._total
