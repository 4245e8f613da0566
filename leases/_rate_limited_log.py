"""Warnings of this package: not more than one for each cause in half a minute."""

from __future__ import annotations

import logging
from typing import final

import trio

EVERY = 30.0
"""Seconds between two warnings of one cause, for one object."""

MOST_CAUSES = 256


@final
class RateLimitedLog:
    """What one object has said lately. `area` is the end of the logger's name, and `about` goes into all records.

    A cause is a word or the name of an error, with an identity where there are several of it. The next record of a
    cause tells as `suppressed` how many were left out.
    """

    __slots__ = ("_about", "_log", "_said", "_suppressed")

    def __init__(self, area: str | logging.Logger, **about: object) -> None:
        self._log = logging.getLogger(f"tenure.leases.{area}") if isinstance(area, str) else area
        self._about = about
        self._said: dict[str, float] = {}
        self._suppressed: dict[str, int] = {}

    def warning(self, cause: str, message: str, *args: object, **extra: object) -> None:
        """Say it, unless that was done lately."""
        now = trio.current_time()
        if now < self._said.get(cause, -EVERY) + EVERY:
            self._suppressed[cause] = self._suppressed.get(cause, 0) + 1
            return
        if len(self._said) >= MOST_CAUSES:
            self._said.clear()
            self._suppressed.clear()
        self._said[cause] = now
        suppressed = self._suppressed.pop(cause, 0)
        self._log.warning(message, *args, extra={**self._about, "cause": cause, "suppressed": suppressed, **extra})

    def info(self, message: str, *args: object, **extra: object) -> None:
        """Say it for those who look closely."""
        self._log.info(message, *args, extra={**self._about, **extra})
