"""What a watch hub may take its time for, and how much it holds for slow readers."""

from __future__ import annotations

from typing import TYPE_CHECKING

import attrs

from leases._errors import ArgumentRefused
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._validation import is_integer, is_number

if TYPE_CHECKING:
    import random


def _seconds(_: HubSettings, attribute: attrs.Attribute[float], value: object) -> None:
    if not is_number(value, allow_inf=True) or value <= 0:
        raise ArgumentRefused(attribute.name, f"must be a positive number of seconds (got {value!r})")


def _some(_: HubSettings, attribute: attrs.Attribute[int], value: object) -> None:
    if not is_integer(value, 1):
        raise ArgumentRefused(attribute.name, f"must be a positive integer (got {value!r})")


@attrs.frozen(kw_only=True)
class HubSettings:
    """Times in seconds. Raises ArgumentRefused, naming the field.

    `quiet`: a stream that was silent for so long is opened anew, so that a peer that is gone without a word is found.
    `relist_every`: after so long a view is compared with the store as a whole, in case that a change was never told.
    `queue`: changes that a view holds for its reader; one more, and the reader gets a `Resynced` in place of them all.
    `page`: keys that are listed by one call. `call_limit`: how long one call may take.
    `retry_first`, `retry_most`: the delay after a failure, doubled with each in a row, and spread by half either way.
    `retry_refused`: the delay after a refusal that time does not mend (a login, a permission, a certificate).
    """

    quiet: float = attrs.field(default=5.0, validator=_seconds)
    relist_every: float = attrs.field(default=600.0, validator=_seconds)
    queue: int = attrs.field(default=1024, validator=_some)
    page: int = attrs.field(default=500, validator=_some)
    call_limit: float = attrs.field(default=5.0, validator=_seconds)
    retry_first: float = attrs.field(default=0.05, validator=_seconds)
    retry_most: float = attrs.field(default=2.0, validator=_seconds)
    retry_refused: float = attrs.field(default=30.0, validator=_seconds)

    @property
    def fresh_for(self) -> float:
        """Seconds after its last confirmation for which a view counts as fresh: somewhat more than `quiet`."""
        return 1.5 * self.quiet

    def silence(self, rng: random.Random) -> float:
        """How long to bear the next silence: `quiet`, spread by a tenth, so that many streams do not end at once."""
        return self.quiet * rng.uniform(0.9, 1.1)

    def delay(self, failures: int, rng: random.Random) -> float:
        """How long to wait after so many failures in a row, counted from 1."""
        base = backoff_delay(failures, self.retry_first, self.retry_most)
        return base * rng.uniform(0.5, 1.5)

    def refused_delay(self, rng: random.Random) -> float:
        """How long to wait after a refusal."""
        return self.retry_refused * rng.uniform(0.5, 1.5)
