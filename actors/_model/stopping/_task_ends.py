"""Choose the moment at which a shutdown cancels a `start_soon` task that sends to other actors. Sans-I/O.

Such a task works in rounds: it waits for input, and then makes requests. Right after a request it may hold a reply, or
the rest of a batch. Halfway through its usual pause, it is most likely waiting for input again.
"""

from math import inf
from typing import final


@final
class TaskRhythm:
    """The requests of one task, since the time at which the shutdown `began`."""

    __slots__ = ("_ends_by", "_idle_since", "_longest_pause", "_running", "requests")

    def __init__(self, began: float) -> None:
        self._idle_since = began
        self._longest_pause = 0.0
        self._running = 0
        self._ends_by = inf
        self.requests: int = 0
        """The number that have begun. Another one makes an earlier result of `cancel_delay` obsolete."""

    def begin_request(self, now: float) -> None:
        """Record the start of a `tell`, `send` or `ask`. Those of the task's own nurseries may overlap."""
        if not self._running:
            self._longest_pause = max(self._longest_pause, now - self._idle_since)
        self._running += 1
        self.requests += 1

    def end_request(self, now: float) -> None:
        """Record the end of a request."""
        self._running -= 1
        self._idle_since = now

    def cancel_delay(self, now: float, grace: float) -> float:
        """Return the seconds after the request that has just ended at which to cancel the task, or `inf`.

        A task that makes no such pause is cancelled after two of its usual ones, or `grace` seconds at most.
        """
        self._ends_by = min(self._ends_by, now + min(grace, 2 * self._longest_pause))
        if now >= self._ends_by:
            return 0.0
        return inf if self._running else self._longest_pause / 2
