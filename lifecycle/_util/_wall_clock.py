"""Wall-clock time for the timestamps that messages carry between machines."""

from collections.abc import Generator
from contextlib import contextmanager
from math import inf
from time import time
from typing import Final, final

import trio

from lifecycle._util._environment import Environment, simulated_environment

RANDOM_SKEW_LAG: Final = 30.0
"""Seconds within which a clock notices the skew of a simulation's random fault. The replays that users have stored
depend on this value."""

_CLOCK = trio.lowlevel.RunVar["WallClock | None"]("tenure_wall_clock", default=None)
_IGNORING: Final[list[None]] = []
"""Has one item for each active `ignoring_clock_steps`, in any thread."""


@final
class WallClock:
    """Seconds since the epoch.

    It is the system clock, so it follows a step or a suspend at once. In two kinds of test, Trio's clock advances it
    instead, so that delays and expiry still work: if Trio's clock is virtual, and for as long as the system clock is
    frozen. In a simulation, it is the clock of its host.
    """

    __slots__ = (
        "_checked_at", "_environment", "_is_real", "_known_steps", "_last_reading", "_offset", "_ticks", "_was_frozen",
        "created_at",
    )  # fmt: skip

    def __init__(self) -> None:
        clock = trio.lowlevel.current_clock()
        self._ticks = clock.current_time
        self._is_real = _is_default(clock)
        self._environment = environment = simulated_environment()
        self._checked_at = self._ticks()
        self._known_steps = 0 if environment is None else environment.clock_steps()
        self._last_reading = time() if environment is None else environment.time()
        self._was_frozen = False
        self._offset = self._last_reading - self._checked_at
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
        if self._environment is not None:
            self._follow_simulated_host(self._environment, ticks)
        elif self._is_real and not _IGNORING:
            self._follow_system(ticks)
        return ticks + self._offset

    def ticks(self, day: float) -> float:
        """Convert a wall-clock time to Trio's clock."""
        return day - self._offset

    def _follow_system(self, ticks: float) -> None:
        reading = time()
        is_frozen = reading == self._last_reading
        # This clock has run ahead of a frozen one. A test that moves that forward a little must not set it back.
        is_catching_up = self._was_frozen and self._last_reading < reading < ticks + self._offset
        if not (is_frozen or is_catching_up):
            self._offset = reading - ticks
        self._last_reading = reading
        self._was_frozen = is_frozen or is_catching_up

    def _follow_simulated_host(self, host: Environment, ticks: float) -> None:
        if host.clock_steps() != self._known_steps or ticks - self._checked_at > RANDOM_SKEW_LAG:
            self._known_steps = host.clock_steps()
            self._checked_at = ticks
            self._offset = host.time() - ticks


def step_check_interval() -> float:
    """Return the most seconds to sleep toward a wall-clock time before reading the clock again.

    Nothing announces a step of the system clock, so one long sleep could outlast that time by the size of the step. A
    virtual clock has no such limit, because a test must be able to skip a year on it.
    """
    return 1.0 if _is_default(trio.lowlevel.current_clock()) else inf


def _is_default(clock: trio.abc.Clock) -> bool:
    """Return whether `clock` is Trio's real clock, whose class is private. Its only other one is `MockClock`."""
    return type(clock).__module__.startswith("trio.") and not hasattr(clock, "autojump_threshold")


@contextmanager
def ignoring_clock_steps() -> Generator[None]:
    """During the block, let only Trio's clock advance the wall clocks of this process.

    `App.testing` moves the system clock, and moves it back at its end. An app that a session fixture runs on its real
    store must not see that, or it would run reminders and cron ticks ahead of their time.
    """
    _IGNORING.append(None)
    try:
        yield
    finally:
        _IGNORING.pop()
