"""How leases are kept alive: how often, how long one call may take, when to give up."""

from __future__ import annotations

import attrs

from leases._errors import ArgumentRefused
from lifecycle._util._validation import is_integer, is_number


@attrs.frozen
class KeepaliveSettings:
    """Settings of a `LeaseManager`. Times in seconds; shares are parts of a TTL, or of the time between renewals.

    *Renewals.* A lease is renewed each `cadence` of its TTL, give or take `jitter` of that time. Leases that are due at
    about the same time share a call of up to `batch` leases, which may last `call_timeout`, and never more than a
    quarter of the shortest TTL in it.

    *Loss.* A holder gives up `margin` of the TTL, and at least `least_margin`, before the store can: at the time the
    last successful renewal was sent, plus TTL, less the margin.

    *Failure.* A backend that fails is asked by one call at a time, after `first_retry`, then after twice as long each
    time, up to `last_retry`, a tenth of the TTL, or a third of what is left until the loss, whichever is least; each
    give or take `retry_jitter`.

    *Bounds.* At most `concurrency` calls at a time, `per_backend` of one backend, and half of `concurrency` of backends
    that fail: so those that hang do not delay the leases of the others. Only when `concurrency` calls begin to hang at
    once, the others wait for one `call_timeout`, which a short lease does not outlive: so let `concurrency` be more
    than `per_backend` times the backends. At most `max_handles` handles.

    *Registration.* A probe makes up to `probe_attempts` calls within `probe_within`, and within half of the TTL.
    A manager whose `run` does not run is waited for `start_within`. `look_every` is how often the manager looks whether
    the machine was suspended.

    Raises `ArgumentRefused`, naming the setting.
    """

    cadence: float = 1 / 3
    jitter: float = 0.1
    batch: int = 256
    call_timeout: float = 3.0
    margin: float = 0.1
    least_margin: float = 0.2
    first_retry: float = 0.2
    last_retry: float = 5.0
    retry_jitter: float = 0.2
    concurrency: int = 32
    per_backend: int = 2
    max_handles: int = 100_000
    probe_attempts: int = 3
    probe_within: float = 10.0
    start_within: float = 1.0
    look_every: float = 1.0

    def __attrs_post_init__(self) -> None:
        for field in attrs.fields(KeepaliveSettings):
            value: object = getattr(self, field.name)
            whole = isinstance(field.default, int)
            if not is_number(value) or (whole and not is_integer(value)):
                expected = "an integer" if whole else "a finite number"
                raise ArgumentRefused(f"keepalive setting {field.name}", f"must be {expected} (got {value!r})")
            if value < (1 if whole else 0):
                raise ArgumentRefused(
                    f"keepalive setting {field.name}", f"must be at least {int(whole)} (got {value!r})"
                )
        for name in ("cadence", "call_timeout", "first_retry", "probe_within", "look_every"):
            self._check(name, getattr(self, name) > 0, "must be greater than 0")
        self._check("cadence", self.cadence <= 0.5, "must be at most 0.5 to tolerate one failed renewal")
        for name in ("jitter", "margin", "retry_jitter"):
            self._check(name, getattr(self, name) <= 0.4, "must be at most 0.4")
        self._check("last_retry", self.last_retry >= self.first_retry, "must be at least first_retry")
        self._check("concurrency", self.concurrency > self.per_backend, "must be greater than per_backend")

    def _check(self, name: str, holds: bool, problem: str) -> None:
        if not holds:
            raise ArgumentRefused(f"keepalive setting {name}", f"{problem} (got {getattr(self, name)!r})")
