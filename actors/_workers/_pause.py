"""Apply `pause_on` in a running worker: let its tasks wait for `Outage`, and show operators the pause."""

from collections.abc import AsyncGenerator, Generator
from contextlib import asynccontextmanager, contextmanager
from math import inf
from typing import Final, final

import trio

from lifecycle._util._rate_limited_log import INTERVAL
from lifecycle._util._text import MAX_DESCRIPTION, describe_error

from ._outage import PAUSE_AFTER, Outage
lazy from ._base import WorkerRun
lazy from ._process import Attempt

_PAUSED: Final = (
    f"Worker %s has paused after {PAUSE_AFTER} errors in a row that pause_on lists. It tries single jobs until one"
    " succeeds. Last error: %s"
)


@final
class Pause:
    """The state of `pause_on` in one incarnation of a worker."""

    def __init__(self, run: WorkerRun, start_gap: float) -> None:
        self.outage: Outage = Outage(start_gap)
        self.changed: trio.Event = trio.Event()
        """Set, and replaced, when the worker pauses or resumes."""
        self._run = run
        self._warned_at = -inf
        self._is_taking = False
        self._waiting = trio.lowlevel.ParkingLot()

    @contextmanager
    def shown(self) -> Generator[None]:
        """List the worker for the metrics and the actor tree during the block."""
        workers, cell = self._run.context.cell_.system.is_worker_paused_, self._run.context.cell_
        workers[cell] = False
        try:
            yield
        finally:
            del workers[cell]

    @asynccontextmanager
    async def turn(self) -> AsyncGenerator[None]:
        """Wait until the caller may take a job in the block, or the worker stops. A pause admits one task at a time."""
        outage = self.outage
        with self._run.until_stopping():
            while outage.is_paused and (self._is_taking or trio.current_time() < outage.take_at):
                with trio.move_on_at(inf if self._is_taking else outage.take_at):
                    await self._waiting.park()
        if not outage.is_paused or self._run.is_stopping:
            yield
            return
        self._is_taking = True
        try:
            yield
        finally:
            self._is_taking = False
            self._waiting.unpark()

    def succeeded(self, job: str, attempt: Attempt) -> None:
        """Record a success, which may resume the worker."""
        was_paused = self.outage.is_paused
        self.outage.succeeded(job, attempt.number)
        if was_paused and not self.outage.is_paused:
            self._run.warnings.recovery.succeeded("pause", "Worker %s has resumed", self._run.context.path)
            self._waiting.unpark_all()
            self._announce()

    def failed(self, job: str, attempt: Attempt) -> None:
        """Record a listed error, which may pause the worker, and set the attempt's `snooze`."""
        assert attempt.error is not None
        was_paused, warnings, now = self.outage.is_paused, self._run.warnings, trio.current_time()
        attempt.snooze = self.outage.failed(job, attempt.number, now)
        if self.outage.is_paused and not was_paused:
            self._announce()
        # A pause that closely follows another is logged late, or not at all if it ends first.
        is_unlogged = self.outage.is_paused and "pause" not in warnings.recovery
        if is_unlogged and now >= self._warned_at + INTERVAL:
            cause = describe_error(attempt.error, MAX_DESCRIPTION)
            warnings.warning("paused", _PAUSED, self._run.context.path, cause, failing="pause")
            self._warned_at = trio.current_time()

    def _announce(self) -> None:
        context = self._run.context
        context.cell_.system.is_worker_paused_[context.cell_] = self.outage.is_paused
        self.changed.set()
        self.changed = trio.Event()
