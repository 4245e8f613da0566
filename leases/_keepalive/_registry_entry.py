"""The registry's records for leases, handles, backends and renewal requests."""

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
"""The reason for a lease loss; see `LeaseLost`."""


@attrs.define(eq=False)
class BackendClient:
    """A client object for a backend. Several clients of one store share a UID."""

    backend: LeaseBackend
    contributions: int = 0
    closed: bool = False


@attrs.define(eq=False)
class BackendState:
    """A backend's leases and health.

    `calls` counts requests in flight and `failures` consecutive failures. `not_before` is the end of the backoff delay,
    and `batch` is the current maximum number of leases per request.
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
        for source in self.sources:
            if source.backend is backend:
                return source
        return None

    def source_of(self, backend: LeaseBackend) -> BackendClient:
        """Return the record for this client object, creating it if necessary."""
        source = self.find(backend)
        if source is None:
            source = BackendClient(backend)
            self.sources.append(source)
        return source

    def left(self, now: float) -> float:
        """Return the seconds until the earliest deadline."""
        first = self.deadlines.first()
        return inf if first is None else first.deadline - now

    def current(self) -> BackendClient:
        """Return the client to use next, preferring an open one."""
        return next((source for source in self.sources if not source.closed), self.sources[0])

    def blame(self, source: BackendClient, error: Exception) -> bool:
        """Move a failed client to the back. Return True to skip the backoff: it was closed, and another one is open."""
        if source in self.sources and len(self.sources) > 1:
            self.sources.remove(source)
            self.sources.append(source)
        if not isinstance(error, StoreClosed) or source.closed:
            return False
        source.closed = True
        return any(not other.closed for other in self.sources)


@attrs.define(eq=False)
class LeaseEntry:
    """A lease being renewed.

    Registering a removed lease creates a new entry with a higher generation, so late replies for the old one are
    ignored. Times are on the caller's clock. `effective_ttl` is the smaller of the granted and the reported TTL.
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
    # Scheduling state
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
    """The registry's state for one handle. It has no reference to the handle, which can therefore be collected."""

    entry: LeaseEntry
    source: BackendClient
    label: str
    reason: LossReason | None = None
    released: bool = False
    ends: dict[object, Callable[[], None]] = attrs.field(factory=dict[object, "Callable[[], None]"])
    watchers: dict[object, Callable[[], None]] = attrs.field(factory=dict[object, "Callable[[], None]"])

    def lose(self, reason: LossReason) -> bool:
        """Mark the handle as lost. Return False if it was already lost or released."""
        if self.reason is not None or self.released:
            return False
        self.reason = reason
        self.end()
        return True

    def end(self) -> None:
        """Cancel the handle's open blocks."""
        ends, self.ends = self.ends, {}
        for end in ends.values():
            end()

    def tell(self) -> None:
        """Run the `on_lost` callbacks."""
        watchers, self.watchers = self.watchers, {}
        for watcher in watchers.values():
            call_safely(watcher)


def call_safely(callback: Callable[[], None]) -> None:
    """Run a user callback, logging any exception."""
    try:
        callback()
    except Exception:
        _log.exception("An on_lost callback for a lease raised an exception")


@attrs.frozen(eq=False)
class Renewal:
    """One keepalive request with a timeout of `limit` seconds. It is `degraded` if the backend's last one failed."""

    line: BackendState
    source: BackendClient
    entries: tuple[LeaseEntry, ...]
    limit: float
    troubled: bool = False

    @property
    def backend(self) -> LeaseBackend:
        return self.source.backend

    def lease_ids(self) -> list[int]:
        return [entry.lease_id for entry in self.entries]
