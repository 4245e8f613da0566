"""Diagnostic snapshots of a lease manager."""

from typing import Literal

import attrs

MAX_LABELS = 8
"""Maximum labels reported per lease."""


@attrs.frozen
class KeptLease:
    """A snapshot of one lease. Times are in seconds relative to the snapshot.

    `contributions` is the number of handles, and `labels` has up to 8 of their distinct labels. `state` is *retrying*
    if the last renewal failed or got no reply. `calls`, `renewals` and `failures` count started, successful and failed
    renewals since registration, excluding probes. `generation` increases when a lease with no handles is registered
    again.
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
    """A snapshot of one backend. `paused_for` is the remaining backoff delay in seconds."""

    uid: str
    leases: int
    calls_in_flight: int
    failures_in_a_row: int
    paused_for: float


@attrs.frozen
class LeaseManagerSnapshot:
    """A snapshot of a lease manager. `leases` is ordered by deadline, and `left_out` counts those omitted.

    `calls`, `renewals`, `failures` (per lease, not per request) and `losses` are cumulative. `first_loss_in` is the
    seconds until the earliest deadline, or None without leases.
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
