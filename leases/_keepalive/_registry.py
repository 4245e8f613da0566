"""The keepalive registry: which leases are kept alive, what is due, what is lost. It takes events and the time.

One lease of one backend has one entry, however many handles there are. Everything here but `release` belongs to one
thread. Callbacks may call it again: each method is done with an entry before it tells anybody of it.
"""

from __future__ import annotations

from collections import deque
from heapq import nsmallest
from math import isnan
from typing import TYPE_CHECKING, final

from leases._errors import HandlesExhausted, StoreUnavailable, TtlMismatch

from ._registry_entry import Contribution, LeaseEntry
from ._scheduler import SLACK, RenewalScheduler
from ._snapshot import MOST_LABELS, KeptLease, LeaseManagerSnapshot
from ._timing import RenewalTiming

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from random import Random

    from leases._store._protocol import LeaseBackend

    from ._registry_entry import LossReason, Renewal
    from ._settings import KeepaliveSettings


@final
class Registry:
    """Leases to keep alive. `on_lost` is told of each lease that is lost, once, after its handles."""

    def __init__(
        self,
        settings: KeepaliveSettings,
        random: Random,
        *,
        name: str = "leases",
        on_lost: Callable[[LeaseEntry, LossReason], None] = lambda entry, reason: None,
    ) -> None:
        self.pace: RenewalTiming = RenewalTiming(settings, random)
        self.name: str = name
        self._settings = settings
        self._on_lost = on_lost
        self._entries: dict[tuple[str, int], LeaseEntry] = {}
        self._lines: RenewalScheduler = RenewalScheduler(settings, self.pace)
        self._released: deque[Contribution] = deque()
        self._generation = 0
        self._handles = 0
        self._renewals = 0
        self._failures = 0
        self._losses = 0

    def __len__(self) -> int:
        """How many leases there are."""
        self.collect()
        return len(self._entries)

    # -- contributions

    def find(self, uid: str, lease_id: int) -> LeaseEntry | None:
        """The entry of a lease, if it is kept alive."""
        self.collect()
        return self._entries.get((uid, lease_id))

    def admit(self, uid: str, lease_id: int, ttl: int) -> None:
        """Raises TtlMismatch or HandlesExhausted if a handle of such a lease cannot be added."""
        entry = self.find(uid, lease_id)
        if entry is not None and entry.ttl != ttl:
            raise TtlMismatch(uid, lease_id, entry.ttl, ttl)
        if self._handles >= self._settings.max_handles:
            raise HandlesExhausted(self.name, self._settings.max_handles)

    def is_proven(self, backend: LeaseBackend, lease_id: int, now: float) -> bool:
        """Whether the lease stands, and was renewed through this very object at the last try: it needs no probe."""
        self.expire(now)
        entry = self.find(backend.uid, lease_id)
        return entry is not None and not entry.failing and entry.line.find(backend) is not None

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
    ) -> Contribution:
        """One more handle of a lease that was alive at `sent_at`, with `answered` seconds to live. Raises as `admit`.

        The first renewal of a new entry is due after a cadence, and never at once. What is not `proven` is only taken
        for a new entry: one that is there knows better.
        """
        self.expire(now)
        uid = backend.uid
        self.admit(uid, lease_id, ttl)
        entry = self._entries.get((uid, lease_id))
        if entry is None:
            entry = self._enter(uid, lease_id, ttl, sent_at, answered)
        elif proven:
            self.proved(entry, sent_at, answered, now)
        source = entry.line.source_of(backend)
        source.contributions += 1
        contribution = Contribution(entry, source, label)
        entry.contributions[contribution] = None
        self._handles += 1
        return contribution

    def release(self, contribution: Contribution) -> None:
        """End a contribution; no renewal is begun for it any more. In any thread, and in a garbage collection: so it
        takes effect at the next call of any other method."""
        contribution.released = True
        self._released.append(contribution)

    def collect(self) -> None:
        """Remove what was released. The last contribution of a lease takes the entry with it."""
        while self._released:
            contribution = self._released.popleft()
            entry = contribution.entry
            if contribution in entry.contributions:
                self._take_back(contribution)
                if not entry.contributions:
                    self._remove(entry)
            contribution.watchers.clear()
            contribution.end()

    # -- time

    def expire(self, now: float) -> None:
        """Announce the leases whose deadline has passed."""
        self.collect()
        while True:
            entry = self._lines.first_lost()
            if entry is None or entry.deadline > now + SLACK:
                return
            self._lose(entry, "expired")

    def due(self, now: float) -> list[Renewal]:
        """The calls to be made now. Each is to be answered by `finished` or `abandoned`."""
        self.collect()
        renewals: list[Renewal] = []
        while (renewal := self._lines.take(now)) is not None:
            renewals.append(renewal)
        return renewals

    def next_time(self, now: float) -> float:
        """When to look again, if nothing happens before: the next renewal that can be begun, or the next loss."""
        self.collect()
        entry = self._lines.first_lost()
        soonest = self._lines.next_time(now)
        return soonest if entry is None else min(soonest, entry.deadline)

    def resumed(self, now: float) -> None:
        """Whoever made the calls is gone, and a new one begins: nothing is in flight, and all that was is due."""
        self._lines.reset()
        for entry in self._entries.values():
            entry.in_flight = False
            if not entry.stamp:
                entry.line.waiting.put(entry, now)

    # -- what came of a call

    def finished(
        self, renewal: Renewal, answers: Mapping[int, float], error: Exception | None, sent_at: float, now: float
    ) -> None:
        """A call was answered, or failed with an error. It is no failure of the backend if only some were answered."""
        if error is None and not answers:
            error = StoreUnavailable(renewal.line.uid, "keep_alive", "the reply contained none of the leases")
        if error is None:
            self._lines.answered(renewal, complete=self._answered(renewal, answers, sent_at, now))
        else:
            self._lines.failed(renewal, error, now)
            for entry in renewal.entries:
                self.failed(entry, error, now)
        self._lines.landed(renewal)

    def abandoned(self, renewal: Renewal, now: float) -> None:
        """A call was cancelled from outside: its leases are due."""
        for entry in renewal.entries:
            if entry.live:
                self._wait(entry, now)
        self._lines.landed(renewal)

    def succeeded(self, entry: LeaseEntry, sent_at: float, ttl: float, now: float) -> None:
        """A lease was renewed by a call that was sent at `sent_at`, and had so many seconds then. What comes late, for
        an entry that was removed, changes nothing; what comes after the answer to a later call prolongs nothing."""
        if not entry.live:
            return
        entry.renewals += 1
        self._renewals += 1
        entry.in_flight = False
        self.proved(entry, sent_at, ttl, now)

    def proved(self, entry: LeaseEntry, sent_at: float, ttl: float, now: float) -> None:
        """The same for a call that was made beside the registry: a probe."""
        if not entry.live:
            return
        entry.failing = 0
        if sent_at >= entry.sent_at:
            self._prolong(entry, sent_at, ttl)
        if not entry.in_flight:
            self._wait(entry, max(now, entry.sent_at + self.pace.interval(entry.kept_for)))

    def failed(self, entry: LeaseEntry, error: Exception, now: float) -> None:
        """A lease could not be renewed, since the call failed: it is due when its backend may be asked again."""
        if entry.live:
            self._count_failure(entry)
            self._wait(entry, now)

    def unanswered(self, entry: LeaseEntry, now: float) -> None:
        """A call was answered, and said nothing of this lease: which means no more than to ask again."""
        if entry.live:
            self._count_failure(entry)
            self._wait(entry, now + self.pace.retry(entry.failing, entry.kept_for, entry.deadline - now))

    def gone(self, entry: LeaseEntry, sent_at: float, now: float) -> None:
        """The store has no such lease. If a later call found it alive, it is asked again."""
        if not entry.live:
            return
        if sent_at < entry.sent_at:
            self.unanswered(entry, now)
        else:
            self._lose(entry, "gone")

    def lose_all(self, reason: LossReason) -> None:
        """Announce all leases as lost."""
        self.collect()
        for entry in list(self._entries.values()):
            if entry.live:
                self._lose(entry, reason)

    # -- what there is

    def snapshot(self, now: float, *, running: bool, most: int) -> LeaseManagerSnapshot:
        """What is kept alive, at most so many leases of it, those with the nearest deadline."""
        self.collect()
        first = self._lines.first_lost()
        entries = nsmallest(most, self._entries.values(), key=lambda entry: entry.deadline)
        return LeaseManagerSnapshot(
            self.name,
            running,
            tuple(_kept(entry, now) for entry in entries),
            len(self._entries) - len(entries),
            self._lines.snapshot(now, most),
            self._handles,
            self._lines.in_flight,
            self._lines.calls,
            self._renewals,
            self._failures,
            self._losses,
            None if first is None else first.deadline - now,
        )

    # -- entries

    def _enter(self, uid: str, lease_id: int, ttl: int, sent_at: float, answered: float) -> LeaseEntry:
        line = self._lines.get(uid)
        self._generation += 1
        kept_for = min(float(ttl), answered)
        entry = LeaseEntry(
            line, lease_id, ttl, self._generation, sent_at, kept_for, sent_at + kept_for - self.pace.margin(kept_for)
        )
        entry.early = self.pace.early(kept_for)
        self._entries[entry.key] = entry
        line.leases += 1
        line.deadlines.add(entry)
        due = sent_at + self.pace.interval(kept_for)
        line.waiting.put(entry, due)
        line.not_before = min(line.not_before, due)  # the pause was made for leases that may live longer
        return entry

    def _prolong(self, entry: LeaseEntry, sent_at: float, ttl: float) -> None:
        kept_for = min(float(entry.ttl), ttl)
        entry.sent_at = sent_at
        if kept_for != entry.kept_for:
            entry.kept_for = kept_for
            entry.early = self.pace.early(kept_for)
        entry.deadline = sent_at + kept_for - self.pace.margin(kept_for)
        entry.line.deadlines.moved(entry)

    def _wait(self, entry: LeaseEntry, due: float) -> None:
        entry.in_flight = False
        entry.line.waiting.put(entry, due)

    def _count_failure(self, entry: LeaseEntry) -> None:
        entry.failing += 1
        entry.failures += 1
        self._failures += 1

    def _lose(self, entry: LeaseEntry, reason: LossReason) -> None:
        contributions = list(entry.contributions)
        self._remove(entry)
        self._losses += 1
        lost = [contribution for contribution in contributions if contribution.lose(reason)]
        for contribution in contributions:
            self._take_back(contribution)
        for contribution in lost:
            contribution.tell()
        self._on_lost(entry, reason)

    def _remove(self, entry: LeaseEntry) -> None:
        entry.live = False
        del self._entries[entry.key]
        entry.line.waiting.drop(entry)
        entry.line.deadlines.drop()
        entry.line.leases -= 1
        self._lines.drop(entry.line)

    def _take_back(self, contribution: Contribution) -> None:
        source = contribution.source
        del contribution.entry.contributions[contribution]
        self._handles -= 1
        source.contributions -= 1
        if not source.contributions:
            contribution.entry.line.sources.remove(source)

    def _answered(self, renewal: Renewal, answers: Mapping[int, float], sent_at: float, now: float) -> bool:
        """Take in what was answered; whether that was all."""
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


def _kept(entry: LeaseEntry, now: float) -> KeptLease:
    labels = dict.fromkeys(contribution.label for contribution in entry.contributions if contribution.label)
    return KeptLease(
        backend=entry.line.uid,
        lease_id=entry.lease_id,
        ttl=entry.ttl,
        labels=tuple(labels)[:MOST_LABELS],
        contributions=len(entry.contributions),
        state="retrying" if entry.failing else "kept",
        last_success=now - entry.sent_at,
        deadline_in=entry.deadline - now,
        due_in=entry.due - now if entry.stamp else None,
        renewals=entry.renewals,
        failures=entry.failures,
        calls=entry.calls,
        generation=entry.generation,
    )
