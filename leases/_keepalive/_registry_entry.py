"""What the registry is made of: leases, what is contributed to them, the backends that they are of."""

from __future__ import annotations

import logging
from math import inf
from typing import TYPE_CHECKING, Literal

import attrs

from leases._errors import StoreClosed

from ._registry_heaps import DeadlineHeap, DueHeap

if TYPE_CHECKING:
    from collections.abc import Callable

    from leases._store._protocol import LeaseBackend

_log = logging.getLogger("tenure.leases.registry")

LossReason = Literal["gone", "expired", "unkept"]
"""Why a lease is lost; see `LeaseLost`."""


@attrs.define(eq=False)
class BackendClient:
    """One object that a backend can be reached by. There may be several of one uid: clients of the same store."""

    backend: LeaseBackend
    contributions: int = 0
    closed: bool = False


@attrs.define(eq=False)
class BackendState:
    """The leases of one backend, and how it has behaved lately.

    `calls` are those in flight, `failures` those that failed since the last one that did not, `not_before` the time
    before which it is not asked again, `batch` how many leases one call takes at the moment.
    """

    uid: str
    batch: int
    sources: list[BackendClient] = attrs.field(factory=list[BackendClient])
    waiting: DueHeap[LeaseEntry] = attrs.field(factory=lambda: DueHeap[LeaseEntry]())
    deadlines: DeadlineHeap[LeaseEntry] = attrs.field(factory=lambda: DeadlineHeap[LeaseEntry]())
    leases: int = 0
    calls: int = 0
    failures: int = 0
    not_before: float = -inf

    def find(self, backend: LeaseBackend) -> BackendClient | None:
        """The source of this very object."""
        for source in self.sources:
            if source.backend is backend:
                return source
        return None

    def source_of(self, backend: LeaseBackend) -> BackendClient:
        """The same, made if it is new."""
        source = self.find(backend)
        if source is None:
            source = BackendClient(backend)
            self.sources.append(source)
        return source

    def left(self, now: float) -> float:
        """The seconds until the first of its leases is lost."""
        first = self.deadlines.first()
        return inf if first is None else first.deadline - now

    def current(self) -> BackendClient:
        """Whom to ask next."""
        return next((source for source in self.sources if not source.closed), self.sources[0])

    def blame(self, source: BackendClient, error: Exception) -> bool:
        """Ask another one next, if there is one. Whether it may be asked at once, since this one was closed."""
        if source in self.sources and len(self.sources) > 1:
            self.sources.remove(source)
            self.sources.append(source)
        if not isinstance(error, StoreClosed) or source.closed:
            return False
        source.closed = True
        return any(not other.closed for other in self.sources)


@attrs.define(eq=False)
class LeaseEntry:
    """A lease that is kept alive. One that was removed, and registered again, is another entry of a higher generation,
    so that what comes late for the old one is not taken for the new one.

    Times are those of the caller's clock. `kept_for` is the TTL that counts, the smaller of the granted and the
    answered one; `deadline` is when the lease is lost, unless it is renewed before.
    """

    line: BackendState
    lease_id: int
    ttl: int
    generation: int
    sent_at: float
    kept_for: float
    deadline: float
    contributions: dict[Contribution, None] = attrs.field(factory=dict["Contribution", None])
    live: bool = True
    in_flight: bool = False
    failing: int = 0
    renewals: int = 0
    failures: int = 0
    calls: int = 0
    # of the heaps
    early: float = 0.0
    due: float = inf
    stamp: int = 0
    noted: float = inf

    @property
    def key(self) -> tuple[str, int]:
        """The identity of a lease: backend and id."""
        return self.line.uid, self.lease_id


@attrs.define(eq=False)
class Contribution:
    """What one handle contributes. It outlives its handle, and knows nothing of it."""

    entry: LeaseEntry
    source: BackendClient
    label: str
    reason: LossReason | None = None
    released: bool = False
    ends: dict[object, Callable[[], None]] = attrs.field(factory=dict[object, "Callable[[], None]"])
    watchers: dict[object, Callable[[], None]] = attrs.field(factory=dict[object, "Callable[[], None]"])

    def lose(self, reason: LossReason) -> bool:
        """Mark it as lost; False if it had an end before."""
        if self.reason is not None or self.released:
            return False
        self.reason = reason
        self.end()
        return True

    def end(self) -> None:
        """End the blocks that it covers."""
        ends, self.ends = self.ends, {}
        for end in ends.values():
            end()

    def tell(self) -> None:
        """Tell those who asked to be told of the loss."""
        watchers, self.watchers = self.watchers, {}
        for watcher in watchers.values():
            call_safely(watcher)


def call_safely(callback: Callable[[], None]) -> None:
    """Call what a holder gave: its failure is logged, and nobody else's."""
    try:
        callback()
    except Exception:
        _log.exception("An on_lost callback for a lease raised an exception")


@attrs.frozen(eq=False)
class Renewal:
    """A call to be made: these leases, by this object, within `limit` seconds. It is `troubled` if the last one to
    this backend failed."""

    line: BackendState
    source: BackendClient
    entries: tuple[LeaseEntry, ...]
    limit: float
    troubled: bool = False

    @property
    def backend(self) -> LeaseBackend:
        """What to call."""
        return self.source.backend

    def lease_ids(self) -> list[int]:
        """What to call it with."""
        return [entry.lease_id for entry in self.entries]
