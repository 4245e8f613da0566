"""Sans-I/O bookkeeping of leases, their deadlines, and the batching and backoff of their renewals.

Invariants:
- A lease's local deadline is the time at which its last successful renewal was sent, plus the TTL, less a margin. The
  store starts the TTL later than that, so a running holder stops before the store expires the lease.
- Loss is final and is reported once. A late reply cannot revive a removed entry, and an older reply cannot override a
  newer one.
- Each lease has one entry and one renewal schedule, shared by its handles. Releasing the last handle stops the
  renewals, but never revokes the lease, which other processes may still keep alive.
- Only `release` is thread-safe. Callbacks may reenter the registry, so every method finishes updating an entry before
  it notifies anyone.

Design: The caller passes in the time and performs the requests that `due` returns, so any order of replies, failures
and timeouts can be tested without a store. `_loop` is that caller. Its clock includes system suspends, during which the
store's TTL keeps running. Leases that are due, or nearly due, share one request per backend. A failing backend gets one
request at a time, and failing backends together get half of the concurrency limit, so they cannot starve healthy ones.

A paused process cannot be told of a loss in time. Writes that depend on a lease therefore still need a fencing token.

Rejected:
- Counting the deadline from the reply. A slow reply would put it after the expiry in the store.
- Waiting for the store to report the loss. A holder that is cut off from the store would never stop.
- A task and a request for each lease. Requests would grow with the number of leases, and so would retries against a
  store that is already failing.
"""

from collections import deque
from collections.abc import Callable, Mapping
from heapq import nsmallest
from math import inf, isnan
from random import Random
from typing import final

from leases._errors import LeasesError, StoreBusy, StoreUnavailable, TtlMismatch
lazy from leases._store._protocol import LeaseBackend

from ._registry_entry import BackendState, HandleState, LeaseEntry, LossReason, Renewal
from ._settings import MIN_RETRY_DELAY, KeepaliveSettings, RenewalTiming
from ._snapshot import MAX_LABELS, KeptBackend, KeptLease, LeaseManagerSnapshot

TIMER_TOLERANCE = 1e-6
"""Tolerance in seconds for timers that fire early because of rounding."""


@final
class Registry:
    """The leases being renewed. `on_lost` is called once per lost lease, after its handles are notified."""

    def __init__(
        self,
        settings: KeepaliveSettings,
        random: Random,
        *,
        name: str = "leases",
        on_lost: Callable[[LeaseEntry, LossReason], None] = lambda entry, reason: None,
    ) -> None:
        self.timing: RenewalTiming = RenewalTiming(settings, random)
        self.name: str = name
        self._settings = settings
        self._on_lost = on_lost
        self._entries: dict[tuple[str, int], LeaseEntry] = {}
        self._scheduler: RenewalScheduler = RenewalScheduler(settings, self.timing)
        self._released: deque[HandleState] = deque()
        self._generation = 0
        self._handles = 0
        self._renewals = 0
        self._failures = 0
        self._losses = 0

    def __len__(self) -> int:
        self.collect()
        return len(self._entries)

    # Handles

    def find(self, uid: str, lease_id: int) -> LeaseEntry | None:
        """Return a lease's entry, or None if it is not registered."""
        self.collect()
        return self._entries.get((uid, lease_id))

    def admit(self, uid: str, lease_id: int, ttl: int) -> None:
        """Raise `TtlMismatch` or `LeasesError` if a handle cannot be added."""
        entry = self.find(uid, lease_id)
        if entry is not None and entry.ttl != ttl:
            raise TtlMismatch(uid, lease_id, entry.ttl, ttl)
        if self._handles >= self._settings.max_handles:
            raise LeasesError(
                f"Cannot register the lease: manager {self.name!r} has reached its limit of "
                f"{self._settings.max_handles} handles. Release or share handles, or increase max_handles."
            )

    def is_proven(self, backend: LeaseBackend, lease_id: int, now: float) -> bool:
        """Return whether probing is unnecessary: `backend` is in use and the lease's last renewal succeeded."""
        self.expire(now)
        entry = self.find(backend.uid, lease_id)
        return entry is not None and not entry.consecutive_failures and entry.state.find(backend) is not None

    def add(
        self,
        backend: LeaseBackend,
        lease_id: int,
        ttl: int,
        *,
        label: str,
        sent_at: float,
        answered: float,
        now: float,
        proven: bool = True,
    ) -> HandleState:
        """Add a handle to a lease that had `answered` seconds left at `sent_at`. See `admit` for errors.

        A new entry is first renewed after one interval. An existing entry's deadline changes only if `proven` is true.
        """
        self.expire(now)  # A new handle must not join an entry whose deadline has passed.
        uid = backend.uid
        self.admit(uid, lease_id, ttl)
        entry = self._entries.get((uid, lease_id))
        if entry is None:
            entry = self._create_entry(uid, lease_id, ttl, sent_at, answered)
        elif proven:
            self.confirm(entry, sent_at, answered, now)
        client = entry.state.client_for(backend)
        client.contributions += 1
        handle_state = HandleState(entry, client, label)
        entry.contributions[handle_state] = None
        self._handles += 1
        return handle_state

    def release(self, handle_state: HandleState) -> None:
        """Mark a handle as released. This may run in any thread or a finalizer, so removal is deferred to `collect`."""
        handle_state.released = True
        self._released.append(handle_state)

    def collect(self) -> None:
        """Remove released handles, and entries that have none left."""
        while self._released:
            handle_state = self._released.popleft()
            entry = handle_state.entry
            if handle_state in entry.contributions:
                self._remove_handle(handle_state)
                if not entry.contributions:
                    self._remove(entry)
            handle_state.loss_callbacks.clear()
            handle_state.end()

    # Scheduling

    def expire(self, now: float) -> None:
        """Report every lease that is past its deadline as lost."""
        self.collect()
        while True:
            entry = self._scheduler.next_to_expire()
            if entry is None or entry.deadline > now + TIMER_TOLERANCE:
                return
            self._lose(entry, "expired")

    def due(self, now: float) -> list[Renewal]:
        """Return the renewals to send now. The caller must pass each to `finished` or `abandoned`."""
        self.collect()
        renewals: list[Renewal] = []
        while (renewal := self._scheduler.take(now)) is not None:
            renewals.append(renewal)
        return renewals

    def next_time(self, now: float) -> float:
        """Return the time of the next renewal or deadline."""
        self.collect()
        entry = self._scheduler.next_to_expire()
        soonest = self._scheduler.next_time(now)
        return soonest if entry is None else min(soonest, entry.deadline)

    def resumed(self, now: float) -> None:
        """Reschedule the renewals that were in flight when the previous loop stopped."""
        self._scheduler.reset()
        for entry in self._entries.values():
            entry.in_flight = False
            if not entry.stamp:
                entry.state.waiting.put(entry, now)

    # Renewal results

    def finished(
        self, renewal: Renewal, answers: Mapping[int, float], error: Exception | None, sent_at: float, now: float
    ) -> None:
        """Record a renewal's reply or error. A partial reply does not count as a backend failure."""
        if error is None and not answers:
            error = StoreUnavailable(renewal.state.uid, "keep_alive", "the reply contained none of the leases")
        if error is None:
            self._scheduler.answered(renewal, complete=self._apply_reply(renewal, answers, sent_at, now))
        else:
            self._scheduler.failed(renewal, error, now)
            for entry in renewal.entries:
                self.failed(entry, error, now)
        self._scheduler.free_slot(renewal)

    def abandoned(self, renewal: Renewal, now: float) -> None:
        """Reschedule the leases of a cancelled renewal immediately."""
        for entry in renewal.entries:
            if entry.live:
                self._wait(entry, now)
        self._scheduler.free_slot(renewal)

    def succeeded(self, entry: LeaseEntry, sent_at: float, ttl: float, now: float) -> None:
        """Record a successful renewal.

        Out-of-order replies and replies for removed entries do not extend a deadline.
        """
        if not entry.live:
            return
        entry.renewals += 1
        self._renewals += 1
        entry.in_flight = False
        self.confirm(entry, sent_at, ttl, now)

    def confirm(self, entry: LeaseEntry, sent_at: float, ttl: float, now: float) -> None:
        """Extend the deadline after a renewal or probe, and schedule the next renewal."""
        if not entry.live:
            return
        entry.consecutive_failures = 0
        if sent_at >= entry.sent_at:
            self._extend_deadline(entry, sent_at, ttl)
        if not entry.in_flight:
            self._wait(entry, max(now, entry.sent_at + self.timing.interval(entry.effective_ttl)))

    def failed(self, entry: LeaseEntry, error: Exception, now: float) -> None:
        """Record a failed renewal. The lease is retried after its backend's backoff delay."""
        if entry.live:
            self._count_failure(entry)
            self._wait(entry, now)

    def unanswered(self, entry: LeaseEntry, now: float) -> None:
        """Schedule a retry for a lease that was missing from a reply."""
        if entry.live:
            self._count_failure(entry)
            self._wait(
                entry, now + self.timing.retry(entry.consecutive_failures, entry.effective_ttl, entry.deadline - now)
            )

    def gone(self, entry: LeaseEntry, sent_at: float, now: float) -> None:
        """Mark a lease that the store did not find as lost, unless a newer request found it alive."""
        if not entry.live:
            return
        if sent_at < entry.sent_at:
            self.unanswered(entry, now)
        else:
            self._lose(entry, "gone")

    def lose_all(self, reason: LossReason) -> None:
        """Report every lease as lost."""
        self.collect()
        for entry in list(self._entries.values()):
            if entry.live:
                self._lose(entry, reason)

    # Diagnostics

    def snapshot(self, now: float, *, running: bool, most: int) -> LeaseManagerSnapshot:
        """Return statistics and the `most` leases with the nearest deadlines."""
        self.collect()
        first = self._scheduler.next_to_expire()
        entries = nsmallest(most, self._entries.values(), key=lambda entry: entry.deadline)
        return LeaseManagerSnapshot(
            self.name,
            running,
            leases=tuple(_lease_snapshot(entry, now) for entry in entries),
            left_out=len(self._entries) - len(entries),
            backends=self._scheduler.snapshot(now, most),
            handles=self._handles,
            calls_in_flight=self._scheduler.in_flight,
            calls=self._scheduler.calls,
            renewals=self._renewals,
            failures=self._failures,
            losses=self._losses,
            first_loss_in=None if first is None else first.deadline - now,
        )

    # Entries

    def _create_entry(self, uid: str, lease_id: int, ttl: int, sent_at: float, answered: float) -> LeaseEntry:
        state = self._scheduler.get(uid)
        self._generation += 1
        effective_ttl = min(float(ttl), answered)
        entry = LeaseEntry(
            state,
            lease_id,
            ttl,
            self._generation,
            sent_at,
            effective_ttl,
            sent_at + effective_ttl - self.timing.margin(effective_ttl),
        )
        self._entries[entry.key] = entry
        state.leases += 1
        state.deadlines.add(entry)
        due = sent_at + self.timing.interval(effective_ttl)
        state.waiting.put(entry, due)
        state.not_before = min(state.not_before, due)  # The current backoff may be too long for this lease's TTL.
        return entry

    def _extend_deadline(self, entry: LeaseEntry, sent_at: float, ttl: float) -> None:
        effective_ttl = min(float(entry.ttl), ttl)
        entry.sent_at = sent_at
        entry.effective_ttl = effective_ttl
        entry.deadline = sent_at + effective_ttl - self.timing.margin(effective_ttl)
        entry.state.deadlines.moved(entry)

    def _wait(self, entry: LeaseEntry, due: float) -> None:
        entry.in_flight = False
        entry.state.waiting.put(entry, due)

    def _count_failure(self, entry: LeaseEntry) -> None:
        entry.consecutive_failures += 1
        entry.failures += 1
        self._failures += 1

    def _lose(self, entry: LeaseEntry, reason: LossReason) -> None:
        contributions = list(entry.contributions)
        entry.labels_at_loss = _labels(entry)
        self._remove(entry)
        self._losses += 1
        # Mark all handles before the first callback runs, so that it sees none of them as alive.
        lost = [handle_state for handle_state in contributions if handle_state.lose(reason)]
        for handle_state in contributions:
            self._remove_handle(handle_state)
        for handle_state in lost:
            handle_state.notify()
        self._on_lost(entry, reason)

    def _remove(self, entry: LeaseEntry) -> None:
        entry.live = False
        del self._entries[entry.key]
        entry.state.waiting.drop(entry)
        entry.state.deadlines.drop()
        entry.state.leases -= 1
        self._scheduler.drop(entry.state)

    def _remove_handle(self, handle_state: HandleState) -> None:
        client = handle_state.client
        del handle_state.entry.contributions[handle_state]
        self._handles -= 1
        client.contributions -= 1
        if not client.contributions:
            handle_state.entry.state.clients.remove(client)

    def _apply_reply(self, renewal: Renewal, answers: Mapping[int, float], sent_at: float, now: float) -> bool:
        """Apply a reply and return whether it covered every lease."""
        complete = True
        for entry in renewal.entries:
            ttl = answers.get(entry.lease_id)
            if ttl is None or isnan(ttl):
                complete = False
                self.unanswered(entry, now)
            elif ttl > 0:
                self.succeeded(entry, sent_at, ttl, now)
            else:
                self.gone(entry, sent_at, now)
        return complete


def _labels(entry: LeaseEntry) -> tuple[str, ...]:
    labels = dict.fromkeys(handle_state.label for handle_state in entry.contributions if handle_state.label)
    return tuple(labels)[:MAX_LABELS]


def _lease_snapshot(entry: LeaseEntry, now: float) -> KeptLease:
    return KeptLease(
        backend=entry.state.uid,
        lease_id=entry.lease_id,
        ttl=entry.ttl,
        labels=_labels(entry),
        contributions=len(entry.contributions),
        state="retrying" if entry.consecutive_failures else "kept",
        last_success=now - entry.sent_at,
        deadline_in=entry.deadline - now,
        due_in=entry.due - now if entry.stamp else None,
        renewals=entry.renewals,
        failures=entry.failures,
        calls=entry.calls,
        generation=entry.generation,
    )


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
        return max(self._first_ready()[0], now)

    def take(self, now: float) -> Renewal | None:
        """Return a request for the backend that has waited longest, or None if none is due."""
        ready_at, state = self._first_ready()
        return None if state is None or ready_at > now + TIMER_TOLERANCE else self._renewal(state, now)

    def _first_ready(self) -> tuple[float, BackendState | None]:
        """Return the earliest time at which a backend with capacity has a request to send, and that backend."""
        soonest, found = inf, None
        if self.in_flight < self._settings.concurrency:
            for state in self._backends.values():
                first = state.waiting.first()
                if first is not None and self._has_capacity(state):
                    ready_at = max(first.due, state.not_before)
                    if ready_at < soonest:
                        soonest, found = ready_at, state
        return soonest, found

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
            if entry is None or entry.due - self._timing.early(entry.effective_ttl) > now + TIMER_TOLERANCE:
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
