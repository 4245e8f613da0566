"""Which backend is asked next, and for which leases: one line of leases per backend, and the bounds of calls."""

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
"""Seconds. What is so near counts as reached: a wait may end a rounding error early."""


class RenewalScheduler:
    """All backends that have leases, or calls in flight. A backend whose last call failed is *troubled*: it is asked by
    one call at a time, after a pause, and all that are have half of the calls that there may be."""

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
        """The line of a backend, made if it is new."""
        line = self._lines.get(uid)
        if line is None:
            line = self._lines[uid] = BackendState(uid, self._settings.batch)
        return line

    def drop(self, line: BackendState) -> None:
        """Forget a backend without leases, once nothing of it is in flight: its calls count against its bound."""
        if not line.leases and not line.calls and self._lines.get(line.uid) is line:
            del self._lines[line.uid]

    def reset(self) -> None:
        """Nothing is in flight any more."""
        self.in_flight = self._troubled = 0
        for line in list(self._lines.values()):
            line.calls = 0
            self.drop(line)

    def snapshot(self, now: float, most: int) -> tuple[KeptBackend, ...]:
        """What there is to tell of each."""
        return tuple(
            KeptBackend(line.uid, line.leases, line.calls, line.failures, max(0.0, line.not_before - now))
            for line in list(self._lines.values())[:most]
        )

    def first_lost(self) -> LeaseEntry | None:
        """The lease that is lost first, of all backends."""
        found: LeaseEntry | None = None
        for line in self._lines.values():
            first = line.deadlines.first()
            if first is not None and (found is None or first.deadline < found.deadline):
                found = first
        return found

    # -- what is due

    def next_time(self, now: float) -> float:
        """When the next call can be made."""
        soonest = inf
        if self.in_flight < self._settings.concurrency:
            for line in self._lines.values():
                first = line.waiting.first()
                if first is not None and self._has_room(line):
                    soonest = min(soonest, max(first.due, line.not_before, now))
        return soonest

    def take(self, now: float) -> Renewal | None:
        """A call to be made now, of the backend that has waited longest; None if there is none."""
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
        """What is due, and what may be done early with it."""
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

    # -- what came of it

    def landed(self, renewal: Renewal) -> None:
        """A call has ended, in whatever way."""
        renewal.line.calls -= 1
        self.in_flight -= 1
        self._troubled -= renewal.troubled
        self.drop(renewal.line)

    def answered(self, renewal: Renewal, *, complete: bool) -> None:
        """It was answered: the backend is there, and what waits for it may be asked for at once."""
        renewal.line.failures = 0
        renewal.line.not_before = -inf
        self._resize(renewal.line, grow=complete)

    def failed(self, renewal: Renewal, error: Exception, now: float) -> None:
        """It failed: the backend is given a pause, unless it only was a closed client of it, and there is another."""
        line = renewal.line
        if line.blame(renewal.source, error):
            line.not_before = now
        else:
            line.failures += 1
            shortest = min((entry.kept_for for entry in renewal.entries if entry.live), default=inf)
            line.not_before = now + self._pace.retry(line.failures, shortest, line.left(now))
        if not isinstance(error, (StoreUnavailable, StoreBusy)):
            if len(renewal.entries) > 1:  # it is there: find out soon which lease it refuses, while the others live
                line.not_before = min(line.not_before, now + SOONEST)
            self._resize(line, grow=False)

    def _resize(self, line: BackendState, *, grow: bool) -> None:
        """A call of which only a part was answered, or that was refused for what is in it, is followed by smaller ones:
        so one lease that cannot be asked for does not spoil the others."""
        line.batch = min(self._settings.batch, line.batch * 2) if grow else max(1, line.batch // 2)
