"""When a lease is renewed, retried and given up, by the settings and a random generator."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING

from lifecycle._util._backoff import backoff_delay

if TYPE_CHECKING:
    from random import Random

    from ._settings import KeepaliveSettings

SOONEST = 0.05
"""Seconds between two tries, at least, however short a TTL is."""


class RenewalTiming:
    """Answers in seconds."""

    __slots__ = ("_jitter", "_least", "_random", "_settings")

    def __init__(self, settings: KeepaliveSettings, random: Random) -> None:
        self._settings = settings
        self._random = random.random
        self._jitter = settings.cadence * settings.jitter
        # A part of the jitter is the process's: else those with many leases would all begin at the same end of it.
        self._least = settings.cadence - self._jitter / 2 * self._random()

    def interval(self, ttl: float) -> float:
        """The time until the next renewal: never less than the cadence less the jitter, even when it is done `early`,
        nor more than the cadence plus the jitter."""
        return ttl * (self._least + self._jitter * self._random())

    def early(self, ttl: float) -> float:
        """How much earlier than due a lease may be renewed, in order to share a call with others."""
        return ttl * self._jitter / 2

    def margin(self, ttl: float) -> float:
        """How long before the store a holder gives up."""
        return min(max(ttl * self._settings.margin, self._settings.least_margin), ttl / 2)

    def limit(self, ttl: float, left: float = inf) -> float:
        """How long one call may take. With `left` seconds to the loss it leaves time for another."""
        return min(ttl / 4, self._settings.call_timeout, max(left / 2, 2 * SOONEST))

    def retry(self, failures: int, ttl: float, left: float = inf) -> float:
        """The time until the next try, after so many failures in a row. It gets less again towards the loss."""
        settings = self._settings
        longest = max(SOONEST, min(settings.last_retry, ttl / 10, left / 3))
        delay = backoff_delay(failures, settings.first_retry, longest)
        return delay * (1 + settings.retry_jitter * (2 * self._random() - 1))
