"""Detect deadlocks and livelocks in tests that use the virtual clock."""

from __future__ import annotations

from math import inf
from time import perf_counter
from typing import final

import trio

from ._errors import Deadlocked, Endless
from ._locations import task_locations

CHECK_EVERY = 1024
"""Iterations of Trio's loop between deadlock checks."""

GRACE = 2.0
"""Seconds of real time without activity before a deadlock is reported."""


@final
class Watchdog(trio.abc.Instrument):
    """An instrument that cancels `scope` on deadlock or after `longest` steps, and stores the error in `found`."""

    def __init__(self, longest: float = inf, check_every: int = CHECK_EVERY, grace: float | None = None) -> None:
        self.scope = trio.CancelScope()
        self.found: Deadlocked | Endless | None = None
        self._longest = longest
        self._check_every = check_every
        self._grace = GRACE if grace is None else grace
        self._steps = 0
        self._quiet_since: float | None = None

    def before_io_wait(self, timeout: float) -> None:
        """Count a step and run the checks. Trio calls this in every loop iteration."""
        self._steps += 1
        if self.found is not None:
            return
        if self._steps > self._longest:
            self._end(Endless(self._steps - 1, trio.current_time(), task_locations()))
        elif self._steps % self._check_every == 0:
            self._check_deadlock()

    def _check_deadlock(self) -> None:
        if not _all_blocked():
            self._quiet_since = None
        elif self._quiet_since is None:
            self._quiet_since = perf_counter()
        elif perf_counter() - self._quiet_since > self._grace:
            self._end(Deadlocked(task_locations()))

    def _end(self, found: Deadlocked | Endless) -> None:
        self.found = found
        self.scope.cancel()


def _all_blocked() -> bool:
    """Return whether all tasks are blocked with no timeout, thread, socket or process to wake them."""
    now = trio.lowlevel.current_statistics()
    if now.tasks_runnable or now.run_sync_soon_queue_size or now.seconds_to_next_deadline < inf:
        return False
    # Trio always has one reader: its own wakeup socket.
    readers = getattr(now.io_statistics, "tasks_waiting_read", 0)
    writers = getattr(now.io_statistics, "tasks_waiting_write", 0)
    if readers > 1 or writers:
        return False
    return trio.to_thread.current_default_thread_limiter().borrowed_tokens == 0
