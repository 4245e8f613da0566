"""The log lines of a lease manager."""

from math import inf
from typing import Final, final

import trio

from lifecycle._util._rate_limited_log import INTERVAL, RateLimitedLog

lazy from ._registry_entry import LeaseEntry, LossReason, Renewal

MAX_PURPOSES: Final = 16
"""Lost leases with different purposes that get their own warnings in one `INTERVAL`. An outage can end thousands."""


@final
class KeepaliveLog:
    """Logs failed renewals, their recovery and lost leases, at a limited rate."""

    def __init__(self, manager: str) -> None:
        self._log = RateLimitedLog("tenure.leases.keepalive", manager=manager)
        self._purposes: set[str] = set()
        self._purposes_until = -inf

    def renewal_failed(self, renewal: Renewal, error: Exception) -> None:
        uid, kind, leases = renewal.state.uid, type(error).__name__, len(renewal.entries)
        text = "Failed to renew %d lease(s) of %s; retrying: %s"
        self._log.warning(
            f"{kind} {uid}", text, leases, uid, error, failing=uid, backend=uid, error=kind, leases=leases
        )

    def renewed(self, uid: str) -> None:
        """Record that the backend has granted or renewed a lease."""
        self._log.recovery.succeeded(uid, "Leases of %s can be renewed again", uid, backend=uid)

    def lost(self, entry: LeaseEntry, reason: LossReason, since: float) -> None:
        """Log the loss of a lease whose last renewal was sent `since` seconds ago."""
        uid, lease_id = entry.state.uid, entry.lease_id
        purpose = ", ".join(entry.labels_at_loss) or f"held by {entry.task_name}"
        if entry.is_long_lived and reason == "expired":
            event = f"has not been renewed for {since:.1f} s. The store keeps it for its retention; retrying"
        else:
            event = f"was lost ({reason}) {since:.1f} s after its last renewal was sent"
        cause = f"{reason} {uid} {purpose}" if self._admit(purpose) else f"{reason} {uid}"
        text = "Lease %d (%s) of %s %s"
        self._log.warning(cause, text, lease_id, purpose, uid, event, backend=uid, lease_id=lease_id, reason=reason)

    def _admit(self, purpose: str) -> bool:
        """Return whether leases for `purpose` have a rate limit of their own."""
        if (now := trio.current_time()) >= self._purposes_until:
            self._purposes, self._purposes_until = set(), now + INTERVAL
        if len(self._purposes) < MAX_PURPOSES:
            self._purposes.add(purpose)
        return purpose in self._purposes
