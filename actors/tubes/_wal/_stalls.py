"""The response to direct writes that block the event loop for too long.

Invariants:
    - No reservation expires until `GRACE` seconds after a slow write, so a `touch` or `delete` that arrived during the
      write is read first.
    - A grace period is extended at most once, so reservations still expire on a disk that stays slow.

Design: A single slow write may only mean that the process was preempted. A second one soon afterward moves the writes
of all slots to threads for longer than a grace period. The event loop then reads its input and runs its timers.

Rejected:
    - Adding the blocked time to every reservation. On a steadily slow disk, the job of a silent worker never expires.
    - A fixed grace period alone. The next slow write could use it up before the input is read.
"""

from math import inf
from pathlib import Path
from typing import Final, final

import trio

from lifecycle._util._rate_limited_log import RateLimitedLog

SLOW_WRITE: Final = 0.01
"""Seconds above which a direct write counts as slow."""

GRACE: Final = 0.25
"""Seconds after a slow write in which the server reads pending commands, and no reservation expires."""

THREADED_PERIOD: Final = 1.0
"""Seconds for which all writes run in threads after repeated slow writes. It must exceed twice `GRACE`."""

WARN_AFTER: Final = 1.0
"""Seconds above which a direct write is logged. A thread pool has the same default for its calls."""


@final
class DiskStalls:
    """The recent slow writes of all logs that share an event loop. Times are on the Trio clock."""

    __slots__ = ("_warnings", "grace_ends", "threaded_until")

    def __init__(self) -> None:
        self.grace_ends: float = -inf
        """The time before which no reservation may expire."""
        self.threaded_until: float | None = None
        """The time before which no log may write directly, or None."""
        self._warnings = RateLimitedLog("tenure.tubes")

    def add(self, directory: Path, seconds: float) -> None:
        """Record a direct write to the log in `directory` that has just returned after `seconds`."""
        if seconds <= SLOW_WRITE:
            return
        now = trio.current_time()
        # The margin covers a write that starts just after a grace period, before the overdue timers have run.
        is_repeated = now - seconds < self.grace_ends + GRACE
        if is_repeated:
            self.threaded_until = now + THREADED_PERIOD
        self.grace_ends = now + GRACE
        if seconds > WARN_AFTER:
            message = "A write to the log in %s blocked the event loop for %.3f s. Check the disk."
            self._warnings.warning(str(directory), message, directory, seconds)

    def end_threaded_period_if_due(self) -> bool:
        """Clear `threaded_until` once it has passed, and return whether direct writes are allowed."""
        if self.threaded_until is not None and self.threaded_until <= trio.current_time():
            self.threaded_until = None
        return self.threaded_until is None
