"""Print the traceback of a failure that keeps repeating only now and then.

Every log record still has its exception, for error trackers and JSON formatters.
"""

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final, final

import trio

SHORTEN: Final = "tenure_shorten_traceback"
"""The attribute of a log record whose function replaces the traceback's text. The filter of `get_logger` removes it."""

REPEAT_AFTER: Final = 600.0
"""Seconds after which a traceback is printed again, because the log may have been rotated."""

MAX_TRACEBACKS: Final = 50_000
"""Several for each key of a full `per_key`, whose errors may each name their key. Each takes about 150 bytes."""


@final
class RepeatedTracebacks:
    """The tracebacks that were printed recently. A record with a repeated one keeps `exc_info`, for error trackers."""

    __slots__ = ("_now", "_printed_at")

    def __init__(self, now: Callable[[], float] = trio.current_time) -> None:
        self._now = now
        self._printed_at: OrderedDict[int, float] = OrderedDict()
        """By the hash of a source and a traceback, oldest first."""

    def extra(self, source: str) -> dict[str, object]:
        """Return the `extra` fields for the record of a failure of `source`, such as a class of actors."""
        return {SHORTEN: partial(self._shorten, source)}

    def _shorten(self, source: str, error: BaseException, text: str) -> str | None:
        """Return the line that replaces the traceback `text`, or None if that is to be printed."""
        now, key, printed_at = self._now(), hash((source, text)), self._printed_at
        # An age is negative if the owner has moved to a new run, which has another clock.
        while printed_at and not 0 <= now - next(iter(printed_at.values())) < REPEAT_AFTER:
            printed_at.popitem(last=False)
        if (age := now - printed_at.get(key, inf)) >= 0:
            # This text bypasses `Formatter.formatException`, which may redact secrets, so it omits the error's message.
            return f"{type(error).__name__} (same traceback as {age:.1f} s ago)"
        if len(printed_at) >= MAX_TRACEBACKS:
            printed_at.popitem(last=False)
        printed_at[key] = now
        return None


_OF_RUN: Final = trio.lowlevel.RunVar[RepeatedTracebacks | None]("tenure_repeated_tracebacks", default=None)


def tracebacks_of_run() -> RepeatedTracebacks:
    """Return the tracebacks of the current Trio run, for sources that have no common owner."""
    if (tracebacks := _OF_RUN.get()) is None:
        _OF_RUN.set(tracebacks := RepeatedTracebacks())
    return tracebacks
