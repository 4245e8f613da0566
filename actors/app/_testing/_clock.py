"""The one clock of a block, which its job table, its entities and the code of its jobs and handlers read.

Design: It is the clock of the process plus `advance=`, so it follows freezegun and time-machine. `during=` moves the
clock of the process itself, and stops this one at each due time. Otherwise the real time that each handler takes would
add up, and the last of three reminders that follow each other by 60 s would miss the end of 180 s.

Rejected: Moving the clock of the process for `advance=` too. Existing tests skip a month and keep their login session.
"""

from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from typing import Final, NamedTuple, final

from ._process_clock import SHOWN_TIME, ProcessClock, process_time

# In seconds. A stopped clock runs again after these, for code that waits for a time.
MAX_STOP: Final = 5.0
MAX_STOP_IN_JOB: Final = 0.1
"""Short, because a timeout must be able to overtake a slow job."""


class _Stop(NamedTuple):
    time: float
    ends_at: float
    """On the running clock."""


@final
class BlockClock:
    """Its changes to the process last until `stack` ends. Times are in seconds since the epoch."""

    def __init__(self, stack: ExitStack) -> None:
        self.lag: float = 0.0
        """The seconds of `skip` that the entities have yet to follow."""
        self._process = ProcessClock(stack)
        self._ahead = 0.0
        self._stop: _Stop | None = None

    def now(self) -> float:
        return self._convert(process_time())

    def _convert(self, time_of_process: float) -> float:
        running, stop = time_of_process + self._ahead, self._stop
        return running if stop is None else stop.time + max(0.0, running - stop.ends_at)

    @contextmanager
    def shown(self) -> Generator[None]:
        """Make `time.time` and `datetime.now` read this clock in the block, and in the tasks that it starts."""
        with SHOWN_TIME.set(self._convert):
            yield

    def skip(self, seconds: float) -> None:
        """Jump ahead of the process."""
        self.lag += seconds
        self._ahead += seconds
        if self._ahead:
            self._process.take_control()

    @contextmanager
    def stepping(self) -> Generator[None]:
        """Stop the clock during the block, which moves it with `move_to`."""
        was_running = self._stop is None
        self._process.take_control()
        self._stop_at(self.now(), MAX_STOP)
        try:
            yield
        finally:
            if was_running:
                self._stop = None

    def move_to(self, time: float) -> None:
        """Move this clock and that of the process, but never back."""
        time = max(time, self.now())
        if (seconds := time - process_time() - self._ahead) > 0 and not self._process.shift(seconds):
            self._ahead += seconds
        self._stop_at(time, MAX_STOP)

    @contextmanager
    def in_job(self) -> Generator[None]:
        """Like `shown`, around an attempt."""
        if self._stop is not None:
            self._stop_at(self.now(), MAX_STOP_IN_JOB)
        try:
            with self.shown():
                yield
        finally:
            if self._stop is not None:
                self._stop_at(self.now(), MAX_STOP)

    def _stop_at(self, time: float, seconds: float) -> None:
        self._stop = _Stop(time, process_time() + self._ahead + seconds)
