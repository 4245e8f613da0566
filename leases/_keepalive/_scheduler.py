"""Batching, backoff and concurrency limits for renewal requests."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING

from leases._errors import StoreBusy, StoreUnavailable

from ._registry_entry import BackendState, Renewal
from ._snapshot import KeptBackend
from ._timing import MIN_RETRY_DELAY

if TYPE_CHECKING:
    from ._registry_entry import LeaseEntry
    from ._settings import KeepaliveSettings
    from ._timing import RenewalTiming

TIMER_TOLERANCE = 1e-6
"""Tolerance in seconds for timers that fire early because of rounding."""


class RenewalScheduler:
    """The scheduler for all backends with leases or requests in flight.

    A backend whose last request failed is degraded: it gets one request at a time, with backoff. Degraded backends
    together use at most half of the concurrency limit, so they cannot starve healthy ones.
    """

    __slots__ = ("_backends", "_degraded", "_settings", "_timing", "calls", "in_flight")

    def __init__(self, settings: KeepaliveSettings, timing: RenewalTiming) -> None:
        self._settings = settings
        self._timing = timing
        self._backends: dict[str, BackendState] = {}
        self._degraded = 0
        self.in_flight: int = 0
        self.calls: int = 0

    def __len__(self) -> int:
        return len(self._backends)

    def get(self, uid: str) -> BackendState:
        """Return a backend's state, creating it if necessary."""
        state = self._backends.get(uid)
        if state is None:
            state = self._backends[uid] = BackendState(uid, self._settings.batch)
        return state

    def drop(self, state: BackendState) -> None:
        """Remove a backend with no leases, unless requests in flight still count against its limit."""
        if not state.leases and not state.calls and self._backends.get(state.uid) is state:
            del self._backends[state.uid]

    def reset(self) -> None:
        """Reset the in-flight counts after a restart of the loop."""
        self.in_flight = self._degraded = 0
        for state in list(self._backends.values()):
            state.calls = 0
            self.drop(state)

    def snapshot(self, now: float, most: int) -> tuple[KeptBackend, ...]:
        return tuple(
            KeptBackend(state.uid, state.leases, state.calls, state.failures, max(0.0, state.not_before - now))
            for state in list(self._backends.values())[:most]
        )

    def next_to_expire(self) -> LeaseEntry | None:
        """Return the lease with the earliest deadline across all backends."""
        found: LeaseEntry | None = None
        for state in self._backends.values():
            first = state.deadlines.first()
            if first is not None and (found is None or first.deadline < found.deadline):
                found = first
        return found

    # Scheduling

    def next_time(self, now: float) -> float:
        """Return the earliest time at which a request can be sent."""
        soonest = inf
        if self.in_flight < self._settings.concurrency:
            for state in self._backends.values():
                first = state.waiting.first()
                if first is not None and self._has_capacity(state):
                    soonest = min(soonest, max(first.due, state.not_before, now))
        return soonest

    def take(self, now: float) -> Renewal | None:
        """Return a request for the backend that has waited longest, or None if none is due."""
        if self.in_flight >= self._settings.concurrency:
            return None
        found, since = None, inf
        for state in self._backends.values():
            first = state.waiting.first()
            if first is not None and self._has_capacity(state):
                ready = max(first.due, state.not_before)
                if ready <= now + TIMER_TOLERANCE and ready < since:
                    found, since = state, ready
        return None if found is None else self._renewal(found, now)

    def _has_capacity(self, state: BackendState) -> bool:
        if not state.failures:
            return state.calls < self._settings.per_backend
        return not state.calls and self._degraded < self._settings.concurrency // 2

    def _renewal(self, state: BackendState, now: float) -> Renewal:
        """Batch the leases that are due or nearly due."""
        entries: list[LeaseEntry] = []
        shortest = inf
        while len(entries) < state.batch:
            entry = state.waiting.first()
            if entry is None or entry.due - entry.early > now + TIMER_TOLERANCE:
                break
            state.waiting.pop()
            entry.in_flight = True
            entry.calls += 1
            shortest = min(shortest, entry.effective_ttl)
            entries.append(entry)
        degraded = state.failures > 0
        state.calls += 1
        self.in_flight += 1
        self.calls += 1
        self._degraded += degraded
        limit = self._timing.limit(shortest, state.left(now) if degraded else inf)
        return Renewal(state, state.current(), tuple(entries), limit, degraded)

    # Renewal results

    def free_slot(self, renewal: Renewal) -> None:
        """Free the concurrency slot of a finished request."""
        renewal.state.calls -= 1
        self.in_flight -= 1
        self._degraded -= renewal.degraded
        self.drop(renewal.state)

    def answered(self, renewal: Renewal, *, complete: bool) -> None:
        """Clear the backend's backoff after a reply."""
        renewal.state.failures = 0
        renewal.state.not_before = -inf
        self._resize(renewal.state, grow=complete)

    def failed(self, renewal: Renewal, error: Exception, now: float) -> None:
        """Back off after a failure, unless the client was merely closed and another is available."""
        state = renewal.state
        if state.demote(renewal.client, error):
            state.not_before = now
        else:
            state.failures += 1
            shortest = min((entry.effective_ttl for entry in renewal.entries if entry.live), default=inf)
            state.not_before = now + self._timing.retry(state.failures, shortest, state.left(now))
        if not isinstance(error, (StoreUnavailable, StoreBusy)):
            if len(renewal.entries) > 1:  # The backend is up: isolate the rejected lease before others expire.
                state.not_before = min(state.not_before, now + MIN_RETRY_DELAY)
            self._resize(state, grow=False)

    def _resize(self, state: BackendState, *, grow: bool) -> None:
        """Double or halve the batch size. Halving after a partial or rejected batch isolates a bad lease."""
        state.batch = min(self._settings.batch, state.batch * 2) if grow else max(1, state.batch // 2)
