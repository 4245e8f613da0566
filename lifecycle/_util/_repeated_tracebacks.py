"""Print the traceback of a failure that keeps repeating only now and then.

Every log record still has its exception, for error trackers and JSON formatters.
"""

from __future__ import annotations

from functools import partial
from math import inf
from typing import TYPE_CHECKING, Final, final

import trio

if TYPE_CHECKING:
    from collections.abc import Callable

SHORTEN: Final = "tenure_shorten_traceback"
"""The attribute of a log record whose function replaces the traceback's text. The filter of `get_logger` removes it."""

REPEAT_AFTER: Final = 600.0
"""Seconds after which a traceback is printed again, because the log may have been rotated."""

MAX_TRACEBACKS: Final = 256


@final
class RepeatedTracebacks:
    """The tracebacks that were printed recently. A record with a repeated one keeps `exc_info`, for error trackers."""

    __slots__ = ("_now", "_printed_at")

    def __init__(self, now: Callable[[], float] = trio.current_time) -> None:
        self._now = now
        self._printed_at: dict[tuple[str, int], float] = {}

    def extra(self, source: str) -> dict[str, object]:
        """Return the `extra` fields for the record of a failure of `source`, such as an actor's path."""
        return {SHORTEN: partial(self._shorten, source)}

    def _shorten(self, source: str, error: BaseException, text: str) -> str:
        now, key = self._now(), (source, hash(text))
        age = now - self._printed_at.get(key, -inf)
        if 0 <= age < REPEAT_AFTER:  # The owner may have moved to a new run, which has another clock.
            # This text bypasses `Formatter.formatException`, which may redact secrets, so it omits the error's message.
            return f"{type(error).__name__} (same traceback as {age:.1f} s ago)"
        if len(self._printed_at) >= MAX_TRACEBACKS:
            self._printed_at.clear()
        self._printed_at[key] = now
        return text
