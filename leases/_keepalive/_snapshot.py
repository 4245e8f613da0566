"""What is kept alive at a moment, for people and tests."""

from __future__ import annotations

from typing import Literal

import attrs

MOST_LABELS = 8
"""Labels that are told of one lease."""


@attrs.frozen
class KeptLease:
    """One lease: who keeps it, and how it goes. Times in seconds from the moment of the snapshot.

    `labels` are those of its handles, each once, at most 8 of them; `contributions` is the number of handles. A lease
    is *retrying* when its last renewal failed or was not answered. `renewals` succeeded, `failures` did not, `calls`
    were begun, all since the lease was first registered; a probe counts in none of them. `generation` grows each time
    that a lease is registered after nobody held it.
    """

    backend: str
    lease_id: int
    ttl: int
    labels: tuple[str, ...]
    contributions: int
    state: Literal["kept", "retrying"]
    last_success: float
    deadline_in: float
    due_in: float | None
    renewals: int
    failures: int
    calls: int
    generation: int


@attrs.frozen
class KeptBackend:
    """One backend: its leases, its calls in flight, the calls that failed in a row, and the seconds in which it is not
    asked."""

    uid: str
    leases: int
    calls_in_flight: int
    failures_in_a_row: int
    paused_for: float


@attrs.frozen
class LeaseManagerSnapshot:
    """All that a manager keeps alive: the leases that are lost first come first; `left_out` are not listed.

    `calls`, `renewals`, `failures` (of leases, not of calls) and `losses` count since the manager was made.
    `first_loss_in` is the time, in seconds, until a lease is lost if none is renewed; None if there is no lease.
    """

    name: str
    running: bool
    leases: tuple[KeptLease, ...]
    left_out: int
    backends: tuple[KeptBackend, ...]
    handles: int
    calls_in_flight: int
    calls: int
    renewals: int
    failures: int
    losses: int
    first_loss_in: float | None
