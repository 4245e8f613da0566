"""The `timeout` argument of `ask`: validation, and expiry without a cancel scope or a timer per request."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, NoReturn, final

import trio

from lifecycle._util._durations import to_seconds
from lifecycle._util._validation import is_number

from ._timer_queue import TimerQueue

if TYPE_CHECKING:
    from collections.abc import Callable
    from datetime import timedelta

    from ._reply import Ask
    from ._timer_queue import TimerEntry


def check_timeout(timeout: float | timedelta) -> float:
    """Return `timeout` in seconds. Raise `ValueError` unless it is a duration of at least 0."""
    seconds = to_seconds(timeout)
    if not is_number(seconds, 0, allow_inf=True):
        raise ValueError(f"Ask timeout must be a number of seconds or a timedelta, at least 0 (got {timeout!r})")
    return seconds


async def raise_timeout(recipient: str, message: object) -> NoReturn:
    """Raise `trio.TooSlowError`. As with `trio.fail_after`, the cancellation of an enclosing scope takes precedence."""
    await trio.lowlevel.checkpoint()
    raise trio.TooSlowError(f"Timed out waiting for {recipient} to reply to {type(message).__qualname__}")


@final
class AskTimeouts:
    """The waiting asks of one system that have a timeout.

    Nearly every ask is answered in time, so a new one is only added to a dict. When the earliest deadline is reached,
    those that are still waiting move to a heap. `wake_at(time)` must arrange a call of `expire` at that time.
    """

    __slots__ = ("_entries", "_queue", "_recent", "_wake_at", "next_due")

    def __init__(self, wake_at: Callable[[float], None]) -> None:
        self._wake_at = wake_at
        self._recent: dict[Ask, None] = {}
        self._queue: TimerQueue[Ask] = TimerQueue()
        self._entries: dict[Ask, TimerEntry[Ask]] = {}
        self.next_due: float = inf
        """A lower bound for the earliest deadline."""

    def add(self, ask: Ask) -> None:
        """Start the timeout of `ask`. The caller must call `remove` when its wait ends, for whatever reason."""
        self._recent[ask] = None
        if ask.expires_at < self.next_due:
            self.next_due = ask.expires_at
            self._wake_at(ask.expires_at)

    def remove(self, ask: Ask) -> None:
        """Release `ask`."""
        try:
            del self._recent[ask]
        except KeyError:
            self._queue.cancel(self._entries.pop(ask))

    def expire(self, now: float) -> None:
        """Time out the asks whose deadline is at or before `now`."""
        if now < self.next_due:
            return
        for ask in self._recent:
            self._entries[ask] = self._queue.add(ask.expires_at, ask)
        self._recent.clear()
        for entry in self._queue.pop_due(now):
            entry.payload.time_out()
        self.next_due = self._queue.next_due()
