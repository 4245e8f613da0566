"""The shutdown deadline, which can only move earlier, and a cancel scope that follows it."""

from collections.abc import Callable, Generator
from contextlib import contextmanager
from math import inf, isnan

import trio

from lifecycle._errors import ContractViolation
from lifecycle._util._callables import synchronous
from lifecycle._util._error_observers import report_caught
from lifecycle._util._logs import get_logger

MAX_CLEANUP_SECONDS = 1.0
"""Maximum seconds reserved for cleanup after the work deadline."""

MAX_CLEANUP_FRACTION = 0.1
"""Maximum fraction of the shutdown timeout reserved for cleanup."""

FORCED_RETURN_SECONDS = 0.3
"""Seconds after a second signal in which workers can return their jobs. The runtime waits a little longer."""

STOPS_OF_A_SERVICE = ("signal", "pre_stop")
"""The reasons of a shutdown that an operator has asked for, which does not answer for earlier failures."""

_log = get_logger("tenure.lifecycle")


def cleanup_reserve(within: float) -> float:
    """Return the seconds of `within` reserved for cleanup: 10%, up to one second."""
    return min(MAX_CLEANUP_SECONDS, MAX_CLEANUP_FRACTION * max(0.0, within))


class ShutdownDeadline:
    """The two deadlines of a graceful shutdown: `work` cancels tasks, and `end` cancels cleanup.

    Both are on Trio's clock and start at infinity. They can only move earlier, and `work <= end` always holds. Callers
    pass the current time as `now`.
    """

    __slots__ = ("_end", "_forced_at", "_killed", "_next", "_reason", "_subscribers", "_work", "frozen_at_")

    def __init__(self) -> None:
        self._end = inf
        self._work = inf
        self._forced_at = inf
        self._killed = False
        self._reason: str | None = None
        self.frozen_at_: float = inf
        """The time of the first `freeze`."""
        self._next = 0
        self._subscribers: dict[int, Callable[[], object]] = {}

    @property
    def end(self) -> float:
        """The final deadline, including cleanup. Infinite until set."""
        return self._end

    @property
    def work(self) -> float:
        """The time at which remaining tasks are cancelled. Infinite until set."""
        return self._work

    @property
    def reason(self) -> str | None:
        """The reason passed to the first `freeze`, or None."""
        return self._reason

    @property
    def stops_a_service_(self) -> bool:
        """Whether a signal or `/drainz` has requested the shutdown."""
        return self._reason in STOPS_OF_A_SERVICE

    @property
    def frozen(self) -> bool:
        """Whether `freeze` has been called."""
        return self._reason is not None

    @property
    def is_forced_(self) -> bool:
        """Whether a second signal has ended the shutdown, so that no time was left for cleanup."""
        return self._forced_at < inf

    def return_by_(self, limit: float) -> float:
        """Return the time until which to return jobs to their store: `limit`, or a moment after `expire`."""
        return limit if self._forced_at == inf else self._forced_at + FORCED_RETURN_SECONDS

    def remaining(self, now: float) -> float:
        """Return the seconds from `now` until `end`, at least 0. Infinite until set."""
        return max(0.0, self._end - now)

    def is_past_work(self, now: float) -> bool:
        """Return whether work has timed out. A `kill` does not count as a timeout."""
        return now >= self._end or (now >= self._work and not self._killed)

    def freeze(self, now: float, within: float, reason: str) -> bool:
        """Set the reason and a final deadline `within` seconds from `now`. Return True on the first call.

        Later calls keep the first reason and can only move the deadline earlier. A negative `within` counts as 0.
        """
        end = now + max(0.0, within)
        _refuse_nan(now, within, end)
        first = self._reason is None
        if first:
            self._reason, self.frozen_at_ = reason, now
        self._move(end - cleanup_reserve(within), end)
        return first

    def follow(self, other: ShutdownDeadline) -> bool:
        """Tighten to the current deadlines of `other`, inheriting a `kill`. Return whether either moved."""
        if other._killed and other._work < self._work:
            self._killed = True
        self._forced_at = min(self._forced_at, other._forced_at)
        return self._move(other._work, other._end)

    def follow_timeout_(self, other: ShutdownDeadline) -> bool:
        """Like `follow`, but ignore a `kill`, which also occurs when a graceful shutdown cancels its own block."""
        if not other._killed or other.is_forced_:
            return self.follow(other)
        reserve = cleanup_reserve(other._end - other.frozen_at_) if other.frozen else 0.0
        return self._move(other._end - reserve, other._end)

    def kill(self, now: float) -> bool:
        """Move the work deadline to `now`, leaving the time for cleanup. Return whether it moved."""
        _refuse_nan(now)
        if now < self._work:
            self._killed = True
        return self._move(now, inf)

    def expire(self, now: float) -> bool:
        """Move both deadlines to `now`. Return whether either moved."""
        _refuse_nan(now)
        self._forced_at = min(self._forced_at, now)
        return self._move(now, now)

    def subscribe(self, callback: Callable[[], object]) -> Callable[[], None]:
        """Call `callback` after each change, and return an unsubscribe function.

        Callbacks run synchronously, in subscription order, after both times are updated. Their exceptions are logged.
        """
        token = self._next
        self._next += 1
        self._subscribers[token] = synchronous(callback, "callback")

        def unsubscribe() -> None:
            self._subscribers.pop(token, None)

        return unsubscribe

    def _move(self, work: float, end: float) -> bool:
        end = min(self._end, end)
        work = min(self._work, work, end)
        if work == self._work and end == self._end:
            return False
        self._work = work
        self._end = end
        for callback in tuple(self._subscribers.values()):
            try:
                callback()
            except Exception as error:  # the remaining subscribers enforce the deadline
                report_caught(error, "a shutdown deadline subscriber")
                _log.exception("shutdown deadline subscriber %r failed", callback)
        return True

    def __repr__(self) -> str:
        return f"<ShutdownDeadline reason={self._reason!r} work={self._work!r} end={self._end!r}>"


def _refuse_nan(*times: float) -> None:
    if any(isnan(time) for time in times):
        raise ContractViolation("Invalid shutdown deadline: not a number (nan)")


@contextmanager
def scope_until(deadline: ShutdownDeadline, limit: Callable[[], float]) -> Generator[trio.CancelScope]:
    """Open a cancel scope whose deadline is `limit()`, reevaluated whenever `deadline` moves."""
    with trio.CancelScope(deadline=limit()) as scope:

        def move() -> None:
            scope.deadline = limit()

        release = deadline.subscribe(move)
        try:
            yield scope
        finally:
            release()
