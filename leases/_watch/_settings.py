"""Timeouts, backoff and queue sizes of a watch hub."""

lazy import random

import attrs

from leases._errors import ArgumentRefused
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._durations import to_seconds
from lifecycle._util._validation import is_integer, is_number


def _check_seconds(_: HubSettings, attribute: attrs.Attribute[float], value: object) -> None:
    if not is_number(value, allow_inf=True) or value <= 0:
        raise ArgumentRefused(attribute.name, f"must be a positive number of seconds (got {value!r})")


def _check_count(_: HubSettings, attribute: attrs.Attribute[int], value: object) -> None:
    if not is_integer(value, 1):
        raise ArgumentRefused(attribute.name, f"must be a positive integer (got {value!r})")


@attrs.frozen(kw_only=True)
class HubSettings:
    """Settings of a `WatchHub`. Times are in seconds. An invalid value raises `ArgumentRefused`.

    Attributes:
        quiet: The idle time after which a watch on a server is reopened, to detect dead connections.
        relist_every: The interval between full comparisons with the store, to detect missed events. On SQLite and the
            embedded store, a comparison waits for the next change of its prefix.
        queue: Maximum unread changes per view. On overflow, one `Resynced` replaces them all.
        page: Keys per list request.
        call_limit: The request timeout.
        retry_first: The initial backoff delay. It doubles per failure, with 50% jitter.
        retry_most: The maximum backoff delay, before jitter.
    """

    quiet: float = attrs.field(default=5.0, validator=_check_seconds, converter=to_seconds)
    relist_every: float = attrs.field(default=600.0, validator=_check_seconds, converter=to_seconds)
    queue: int = attrs.field(default=1024, validator=_check_count)
    page: int = attrs.field(default=500, validator=_check_count)
    call_limit: float = attrs.field(default=5.0, validator=_check_seconds, converter=to_seconds)
    retry_first: float = attrs.field(default=0.05, validator=_check_seconds, converter=to_seconds)
    retry_most: float = attrs.field(default=2.0, validator=_check_seconds, converter=to_seconds)

    @property
    def fresh_for(self) -> float:
        """The seconds without confirmation after which a view is stale: 1.5 times `quiet`."""
        return 1.5 * self.quiet

    def silence(self, rng: random.Random) -> float:
        """Return the idle timeout: `quiet` with 10% jitter, so that streams do not all reopen together."""
        return self.quiet * rng.uniform(0.9, 1.1)

    def delay(self, failures: int, rng: random.Random) -> float:
        """Return the backoff delay after `failures` consecutive failures, counted from 1."""
        base = backoff_delay(failures, self.retry_first, self.retry_most)
        return base * rng.uniform(0.5, 1.5)
