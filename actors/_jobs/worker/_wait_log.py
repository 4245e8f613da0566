"""The debug log that says why a process claims no job of a queue.

It only reads the fetcher's state and makes no store call, so the log level cannot change the order of tasks. The price
is that it cannot tell apart the reasons that only the store knows, such as a pause and a lock key.
"""

import logging
from collections.abc import Collection, Iterable
from typing import Final, final

from lifecycle._util._logs import get_logger

from ._slots import Slots, Threads, allot

STOPPING: Final = "the process is stopping"
STORE_ERROR: Final = "a call to the store has failed, and the process waits before it tries again"
DECLINED: Final = "the process has recently declined a call that does not fit its code, so other workers look first"
_NO_WORKER: Final = "its worker is not running"
_ISOLATION: Final = "a call that was running in repeated crashes waits until no other such call is running here"
_RATE_LIMIT: Final = "it waits for a start that its rate_limit allows"
_OUTAGE: Final = "pause_on has paused it, so it takes only single calls until one succeeds"
_NO_CHILD: Final = "it has a rate_limit, and a call is still waiting for a child process"
_NONE_AVAILABLE: Final = (
    "no call is available until the next notification or poll. If one is queued, it may be delayed, paused, at its "
    "global_concurrency, or waiting for a lock key or a commit. See `tenure jobs APP --list waiting`"
)

_log = get_logger("tenure.app")


@final
class WaitLog:
    """Logs the reason of each queue when it changes. With DEBUG off, each method only checks the level."""

    def __init__(self, queues: Collection[Slots], threads: Threads) -> None:
        self._queues = queues
        self._threads = threads
        self._reasons: dict[Slots, str] = {}

    def note(self, queues: Iterable[Slots], reason: str) -> None:
        """Log a reason that the caller knows."""
        if _log.isEnabledFor(logging.DEBUG):
            for slots in queues:
                self._log_change(slots, reason)

    def explain(self, ready: Collection[Slots], suspect: Collection[Slots], *, is_pausing: bool) -> None:
        """Log why the fetcher has found nothing to claim, given the queues that may have ordinary jobs or suspects."""
        if _log.isEnabledFor(logging.DEBUG):
            for slots in self._queues:
                reason = self._reason(slots, may_have_work=slots in ready or slots in suspect, is_pausing=is_pausing)
                if reason is not None:
                    self._log_change(slots, reason)

    def _reason(self, slots: Slots, *, may_have_work: bool, is_pausing: bool) -> str | None:
        """Return None for a wait of milliseconds, which would otherwise add lines for every batch of jobs."""
        if slots.start is None:
            return _NO_WORKER
        if slots.is_paused:
            return _OUTAGE
        if slots.waits_for_rate:
            return _RATE_LIMIT
        if slots.awaiting_child:
            return _NO_CHILD
        if not may_have_work:
            return _NONE_AVAILABLE
        if slots.used >= slots.concurrency:
            return f"the process is running as many calls as concurrency={slots.concurrency} allows"
        if is_pausing or slots.waiting:  # Jobs are collecting into a batch, or tasks are about to take their claims.
            return None
        if not allot([slots], self._threads):
            return f"the process has no free thread, with threads={self._threads.limit}"
        return _ISOLATION  # With a free slot and a thread, the fetcher would have claimed an ordinary job.

    def _log_change(self, slots: Slots, reason: str) -> None:
        if self._reasons.get(slots) != reason:
            self._reasons[slots] = reason
            _log.debug("Not fetching job %s: %s.", slots.queue, reason)
