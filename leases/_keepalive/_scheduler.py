"""Batching, backoff and concurrency limits for renewal requests."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING

from leases._errors import StoreBusy, StoreUnavailable

from ._registry_entry import BackendState, Renewal
from ._snapshot import KeptBackend
from ._timing import SOONEST

if TYPE_CHECKING:
    from ._registry_entry import LeaseEntry
    from ._settings import KeepaliveSettings
    from ._timing import RenewalTiming

SLACK = 1e-6
"""Tolerance in seconds for timers that fire early because of rounding."""


class RenewalScheduler:
    """The scheduler for all backends with leases or requests in flight.

    A backend whose last request failed is degraded: it gets one request at a time, with backoff. Degraded backends
    together use at most half of the concurrency limit, so they cannot starve healthy ones.
    """

    __slots__ = ("_lines", "_pace", "_settings", "_troubled", "calls", "in_flight")

    def __init__(self, settings: KeepaliveSettings, pace: RenewalTiming) -> None:
        self._settings = settings
        self._pace = pace
        self._lines: dict[str, BackendState] = {}
        self._troubled = 0
        self.in_flight: int = 0
        self.calls: int = 0

    def __len__(self) -> int:
        return len(self._lines)

    def get(self, uid: str) -> BackendState:
        """Return a backend's state, creating it if necessary."""
        line = self._lines.get(uid)
        if line is None:
            line = self._lines[uid] = BackendState(uid, self._settings.batch)
        return line

    def drop(self, line: BackendState) -> None:
        """Remove a backend with no leases, unless requests in flight still count against its limit."""
        if not line.leases and not line.calls and self._lines.get(line.uid) is line:
            del self._lines[line.uid]

    def reset(self) -> None:
        """Reset the in-flight counts after a restart of the loop."""
        self.in_flight = self._troubled = 0
        for line in list(self._lines.values()):
            line.calls = 0
            self.drop(line)

    def snapshot(self, now: float, most: int) -> tuple[KeptBackend, ...]:
        return tuple(
            KeptBackend(line.uid, line.leases, line.calls, line.failures, max(0.0, line.not_before - now))
            for line in list(self._lines.values())[:most]
        )

    def first_lost(self) -> LeaseEntry | None:
        """Return the lease with the earliest deadline across all backends."""
        found: LeaseEntry | None = None
        for line in self._lines.values():
            first = line.deadlines.first()
            if first is not None and (found is None or first.deadline < found.deadline):
                found = first
        return found

    # Scheduling

    def next_time(self, now: float) -> float:
        """Return the earliest time at which a request can be sent."""
        soonest = inf
        if self.in_flight < self._settings.concurrency:
            for line in self._lines.values():
                first = line.waiting.first()
                if first is not None and self._has_room(line):
                    soonest = min(soonest, max(first.due, line.not_before, now))
        return soonest

    def take(self, now: float) -> Renewal | None:
        """Return a request for the backend that has waited longest, or None if none is due."""
        if self.in_flight >= self._settings.concurrency:
            return None
        found, since = None, inf
        for line in self._lines.values():
            first = line.waiting.first()
            if first is not None and self._has_room(line):
                ready = max(first.due, line.not_before)
                if ready <= now + SLACK and ready < since:
                    found, since = line, ready
        return None if found is None else self._renewal(found, now)

    def _has_room(self, line: BackendState) -> bool:
        if not line.failures:
            return line.calls < self._settings.per_backend
        return not line.calls and self._troubled < self._settings.concurrency // 2

    def _renewal(self, line: BackendState, now: float) -> Renewal:
        """Batch the leases that are due or nearly due."""
        entries: list[LeaseEntry] = []
        shortest = inf
        while len(entries) < line.batch:
            entry = line.waiting.first()
            if entry is None or entry.due - entry.early > now + SLACK:
                break
            line.waiting.pop()
            entry.in_flight = True
            entry.calls += 1
            shortest = min(shortest, entry.kept_for)
            entries.append(entry)
        troubled = line.failures > 0
        line.calls += 1
        self.in_flight += 1
        self.calls += 1
        self._troubled += troubled
        limit = self._pace.limit(shortest, line.left(now) if troubled else inf)
        return Renewal(line, line.current(), tuple(entries), limit, troubled)

    # Renewal results

    def landed(self, renewal: Renewal) -> None:
        """Free the concurrency slot of a finished request."""
        renewal.line.calls -= 1
        self.in_flight -= 1
        self._troubled -= renewal.troubled
        self.drop(renewal.line)

    def answered(self, renewal: Renewal, *, complete: bool) -> None:
        """Clear the backend's backoff after a reply."""
        renewal.line.failures = 0
        renewal.line.not_before = -inf
        self._resize(renewal.line, grow=complete)

    def failed(self, renewal: Renewal, error: Exception, now: float) -> None:
        """Back off after a failure, unless the client was merely closed and another is available."""
        line = renewal.line
        if line.blame(renewal.source, error):
            line.not_before = now
        else:
            line.failures += 1
            shortest = min((entry.kept_for for entry in renewal.entries if entry.live), default=inf)
            line.not_before = now + self._pace.retry(line.failures, shortest, line.left(now))
        if not isinstance(error, (StoreUnavailable, StoreBusy)):
            if len(renewal.entries) > 1:  # The backend is up: isolate the rejected lease before others expire.
                line.not_before = min(line.not_before, now + SOONEST)
            self._resize(line, grow=False)

    def _resize(self, line: BackendState, *, grow: bool) -> None:
        """Double or halve the batch size. Halving after a partial or rejected batch isolates a bad lease."""
        line.batch = min(self._settings.batch, line.batch * 2) if grow else max(1, line.batch // 2)
