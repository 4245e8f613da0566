"""The sans-I/O reconnect backoff policy."""

from __future__ import annotations

import random
from collections.abc import Callable
from datetime import timedelta
from typing import final

from lifecycle._util._backoff import backoff_delay
from lifecycle._util._durations import to_seconds


@final
class Redial:
    """Exponential reconnect backoff with full jitter.

    Each delay is drawn between `least` seconds and a bound that doubles up to `most`. A link that lasts `stable`
    seconds resets the bound. `chance` returns a random number from 0 to 1.
    """

    __slots__ = ("_failures", "_maximum", "_minimum", "_random", "_stable")

    def __init__(
        self,
        *,
        least: float | timedelta = 0.1,
        most: float | timedelta = 5.0,
        stable: float | timedelta = 30.0,
        chance: Callable[[], float] = random.random,
    ) -> None:
        least = to_seconds(least)
        most = to_seconds(most)
        stable = to_seconds(stable)
        self._minimum = least
        self._maximum = most
        self._stable = stable
        self._random = chance
        self._failures = 0

    def failed(self, held: float = 0.0) -> float:
        """Record a failed attempt, or a link that closed after `held` seconds. Return the delay in seconds."""
        if held >= self._stable:
            self._failures = 0
        self._failures += 1
        bound = backoff_delay(self._failures + 1, self._minimum, self._maximum)
        return self._minimum + (bound - self._minimum) * self._random()
