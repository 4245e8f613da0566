"""Wall-clock time for the timestamps that messages carry between machines."""

from __future__ import annotations

from contextlib import contextmanager
from time import time
from typing import TYPE_CHECKING, Final, final

import trio

from lifecycle._util._environment import simulated_environment

if TYPE_CHECKING:
    from collections.abc import Generator

_CLOCK = trio.lowlevel.RunVar["WallClock | None"]("tenure_wall_clock", default=None)
_IGNORING: Final[list[None]] = []
"""Has one item for each active `ignoring_clock_steps`, in any thread."""


@final
class WallClock:
    """Seconds since the epoch.

    It is the system clock, or that of a simulated host, so it follows a step or a suspend at once. In two kinds of
    test, Trio's clock advances it instead, so that delays and expiry still work: if Trio's clock is virtual, and for as
    long as the system clock is frozen.
    """

    __slots__ = ("_environment", "_is_real", "_last_reading", "_offset", "_ticks", "created_at")

    def __init__(self) -> None:
        clock = trio.lowlevel.current_clock()
        self._ticks = clock.current_time
        self._environment = simulated_environment()
        self._is_real = _is_default(clock)
        self._last_reading = self._read()
        self._offset = self._last_reading - self._ticks()
        self.created_at: float = self._last_reading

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
        if self._environment is not None or (self._is_real and not _IGNORING):
            reading = self._read()
            if reading != self._last_reading:  # Otherwise it is frozen.
                self._last_reading = reading
                self._offset = reading - ticks
        return ticks + self._offset

    def ticks(self, day: float) -> float:
        """Convert a wall-clock time to Trio's clock."""
        return day - self._offset

    def _read(self) -> float:
        return time() if self._environment is None else self._environment.time()


def _is_default(clock: trio.abc.Clock) -> bool:
    """Return whether `clock` is Trio's real clock, whose class is private. Its only other one is `MockClock`."""
    return type(clock).__module__.startswith("trio.") and not hasattr(clock, "autojump_threshold")


@contextmanager
def ignoring_clock_steps() -> Generator[None, None, None]:
    """During the block, let only Trio's clock advance the wall clocks of this process.

    `App.testing` moves the system clock, and moves it back at its end. An app that a session fixture runs on its real
    store must not see that, or it would run reminders and cron ticks ahead of their time.
    """
    _IGNORING.append(None)
    try:
        yield
    finally:
        _IGNORING.pop()
