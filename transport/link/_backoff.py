"""How long to wait before a peer is dialed again. Plain: time and chance are told."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import final

from lifecycle._util._backoff import backoff_delay


@final
class Redial:
    """Full jitter: each wait is drawn between `least` and a bound that doubles from there up to `most` seconds. A link
    that held for `stable` seconds begins anew."""

    __slots__ = ("_failures", "_maximum", "_minimum", "_random", "_stable")

    def __init__(
        self,
        *,
        least: float = 0.1,
        most: float = 5.0,
        stable: float = 30.0,
        chance: Callable[[], float] = random.random,
    ) -> None:
        self._minimum = least
        self._maximum = most
        self._stable = stable
        self._random = chance
        self._failures = 0

    def failed(self, held: float = 0.0) -> float:
        """A dial failed, or a link ended that had held for `held` seconds. Seconds to wait."""
        if held >= self._stable:
            self._failures = 0
        self._failures += 1
        bound = backoff_delay(self._failures + 1, self._minimum, self._maximum)
        return self._minimum + (bound - self._minimum) * self._random()
