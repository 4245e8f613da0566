"""Notice that the virtual clock has jumped while a thread was working, to explain the failure of a test."""

from __future__ import annotations

import threading
from typing import final

import trio

from lifecycle._util._trio_internals import find_internal


@final
class SkippedThreads(trio.abc.Instrument):
    """Compares the number of working threads after each jump of `clock` with that before the run."""

    def __init__(self, clock: trio.abc.Clock) -> None:
        self.note: str | None = None
        self._clock = clock
        self._time = clock.current_time()
        self._idle_workers = find_internal("trio._core._thread_cache.THREAD_CACHE._idle_workers")
        self._threads_before = self._working_threads()

    def before_io_wait(self, timeout: float) -> None:
        # The clock jumps at the end of an iteration, so this runs before the tasks that the jump has woken.
        earlier, self._time = self._time, self._clock.current_time()
        if self._time > earlier and self.note is None and self._working_threads() > self._threads_before:
            self.note = (
                f"The virtual clock jumped ahead at {earlier:g} s while a thread was working. It does not wait for "
                "threads, files or sockets, so their timeouts expire at once. Mark the test with "
                "@pytest.mark.actor_system(real_clock=True), or use open_test_system() in trio.run()."
            )

    def _working_threads(self) -> int:
        # Without Trio's list, its cached threads would all seem to be working.
        return 0 if self._idle_workers is None else threading.active_count() - len(self._idle_workers)
