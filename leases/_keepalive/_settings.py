"""The settings for lease renewal, and the timing policy that is computed from them."""

from math import inf
lazy from random import Random

import attrs

from leases._errors import ArgumentRefused
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._durations import to_seconds
from lifecycle._util._validation import is_integer, is_number

MIN_RETRY_DELAY = 0.05
"""Lower bound, in seconds, on the backoff cap for short TTLs."""

_FIRST_RETRY_DELAY = 0.2
_MAX_RETRY_DELAY = 5.0
"""The backoff delay in seconds doubles up to this, a tenth of the TTL, or a third of the time left."""


@attrs.frozen
class KeepaliveSettings:
    """Settings of a `LeaseManager`. Times are in seconds. An invalid value raises `ArgumentRefused`.

    Attributes:
        cadence: The renewal interval, as a fraction of the TTL.
        jitter: Random variation, as a fraction of that interval.
        batch: Maximum leases per request.
        call_timeout: The request timeout, capped at a quarter of the shortest TTL in the batch.
        margin: The fraction of the TTL by which the local deadline precedes expiry in the store.
        least_margin: The minimum margin in seconds.
        retry_jitter: Random variation, as a fraction of the backoff delay after a failure.
        concurrency: Maximum requests in flight; failing backends can use half. Keep it above `per_backend` times the
            number of backends, or simultaneous hangs can delay renewals by `call_timeout` and lose short leases.
        per_backend: Maximum requests in flight per backend. A failing backend gets one at a time.
        max_handles: Maximum number of handles.
        look_every: The interval between checks for a system suspend.
    """

    cadence: float = 1 / 3
    jitter: float = 0.1
    batch: int = 256
    call_timeout: float = attrs.field(default=3.0, converter=to_seconds)
    margin: float = 0.1
    least_margin: float = attrs.field(default=0.2, converter=to_seconds)
    retry_jitter: float = 0.2
    concurrency: int = 32
    per_backend: int = 2
    max_handles: int = 100_000
    look_every: float = attrs.field(default=1.0, converter=to_seconds)

    def __attrs_post_init__(self) -> None:
        for field in attrs.fields(KeepaliveSettings):
            value = getattr(self, field.name)
            if isinstance(field.default, int):
                self._check(field.name, is_number(value) and is_integer(value), "must be an integer")
                self._check(field.name, value >= 1, "must be at least 1")
            else:
                self._check(field.name, is_number(value), "must be a finite number")
                self._check(field.name, value >= 0, "must be at least 0")
        for name in ("cadence", "call_timeout", "look_every"):
            self._check(name, getattr(self, name) > 0, "must be greater than 0")
        self._check("cadence", self.cadence <= 0.5, "must be at most 0.5 to tolerate one failed renewal")
        for name in ("jitter", "margin", "retry_jitter"):
            self._check(name, getattr(self, name) <= 0.4, "must be at most 0.4")
        self._check("concurrency", self.concurrency > self.per_backend, "must be greater than per_backend")

    def _check(self, name: str, holds: bool, problem: str) -> None:
        if not holds:
            raise ArgumentRefused(f"keepalive setting {name}", f"{problem} (got {getattr(self, name)!r})")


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
        longest = max(MIN_RETRY_DELAY, min(_MAX_RETRY_DELAY, ttl / 10, left / 3))
        delay = backoff_delay(failures, _FIRST_RETRY_DELAY, longest)
        return delay * (1 + self._settings.retry_jitter * (2 * self._random() - 1))
