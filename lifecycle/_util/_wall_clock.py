"""Wall-clock time for the timestamps that messages carry between machines."""

from __future__ import annotations

from time import monotonic, time
from typing import final

import trio

from lifecycle._util._environment import simulated_environment

RESYNC_INTERVAL = 30.0
_MAX_DRIFT = 1.0
_CLOCK = trio.lowlevel.RunVar["WallClock | None"]("tenure_wall_clock", default=None)


@final
class WallClock:
    """Seconds since the epoch, advanced by Trio's clock so that delays and expiry work in virtual time.

    Every 30 seconds it resynchronizes with the system clock, which may have been set or suspended. It skips that if
    Trio's clock is virtual, which it detects from the clock's rate.
    """

    __slots__ = ("_asked", "_environment", "_offset", "_real", "_ticks", "created_at")

    def __init__(self) -> None:
        self._ticks = trio.lowlevel.current_clock().current_time
        self._asked = self._ticks()
        self._real = monotonic()
        self._environment = simulated_environment()
        self.created_at: float = time() if self._environment is None else self._environment.time()
        self._offset = self.created_at - self._asked

    @classmethod
    def of_run(cls) -> WallClock:
        """Return the clock of this Trio run. Clients share it, so that they agree on the time under a virtual clock."""
        if simulated_environment() is not None:  # Each simulated host has its own wall clock.
            return cls()
        clock = _CLOCK.get() or cls()
        _CLOCK.set(clock)
        return clock

    def now(self) -> float:
        """Return the current time in seconds since the epoch."""
        ticks = self._ticks()
        if ticks - self._asked > RESYNC_INTERVAL:
            real = monotonic()
            if self._environment is not None:
                self._offset = self._environment.time() - ticks
            elif abs((real - self._real) - (ticks - self._asked)) < _MAX_DRIFT:
                self._offset = time() - ticks
            self._asked, self._real = ticks, real
        return ticks + self._offset

    def ticks(self, day: float) -> float:
        """Convert a wall-clock time to Trio's clock."""
        return day - self._offset
