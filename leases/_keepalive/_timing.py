"""Timing policy for lease renewal."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING

from lifecycle._util._backoff import backoff_delay

if TYPE_CHECKING:
    from random import Random

    from ._settings import KeepaliveSettings

MIN_RETRY_DELAY = 0.05
"""Lower bound, in seconds, on the backoff cap for short TTLs."""


class RenewalTiming:
    """Renewal intervals, margins, timeouts and retry delays, all in seconds."""

    __slots__ = ("_jitter", "_min_cadence", "_random", "_settings")

    def __init__(self, settings: KeepaliveSettings, random: Random) -> None:
        self._settings = settings
        self._random = random.random
        self._jitter = settings.cadence * settings.jitter
        # Part of the jitter is per process. Otherwise all processes with many leases would renew at the earliest time.
        self._min_cadence = settings.cadence - self._jitter / 2 * self._random()

    def interval(self, ttl: float) -> float:
        """Return the renewal interval. It stays within the jitter range even if the lease is renewed `early`."""
        return ttl * (self._min_cadence + self._jitter * self._random())

    def early(self, ttl: float) -> float:
        """Return how early a lease may be renewed to join a batch."""
        return ttl * self._jitter / 2

    def margin(self, ttl: float) -> float:
        """Return the safety margin between the local deadline and expiry in the store."""
        return min(max(ttl * self._settings.margin, self._settings.least_margin), ttl / 2)

    def limit(self, ttl: float, left: float = inf) -> float:
        """Return the request timeout, leaving time for a retry in the `left` seconds before the deadline."""
        return min(ttl / 4, self._settings.call_timeout, max(left / 2, 2 * MIN_RETRY_DELAY))

    def retry(self, failures: int, ttl: float, left: float = inf) -> float:
        """Return the backoff delay after `failures` consecutive failures. It shrinks as the deadline nears."""
        settings = self._settings
        longest = max(MIN_RETRY_DELAY, min(settings.last_retry, ttl / 10, left / 3))
        delay = backoff_delay(failures, settings.first_retry, longest)
        return delay * (1 + settings.retry_jitter * (2 * self._random() - 1))
