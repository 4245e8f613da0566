"""The registry's records for leases, handles, backends and renewal requests, and the heaps that order the leases.

The heaps are by renewal time and by deadline. Deletion is lazy, so a heap may hold items that are out of date.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heapify, heappop, heappush, heapreplace
from math import inf
from typing import Literal

import attrs

from leases._errors import StoreClosed
from lifecycle._util._error_observers import report_caught
from lifecycle._util._logs import get_logger
lazy from leases._store._protocol import LeaseBackend

_log = get_logger("tenure.leases.registry")

LossReason = Literal["gone", "expired", "unkept"]
"""The reason for a lease loss; see `LeaseLost`."""

REBUILD_SLACK = 64
"""A heap is rebuilt when its size exceeds twice its live entries by this many nodes."""


class DueHeap:
    """Leases ordered by the time of their next renewal."""

    __slots__ = ("_heap", "_stamps", "_waiting")

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, LeaseEntry]] = []
        self._stamps = 0
        self._waiting = 0

    def put(self, entry: LeaseEntry, due: float) -> None:
        """Schedule or reschedule a lease."""
        if not entry.stamp:
            self._waiting += 1
        self._stamps += 1
        entry.stamp = self._stamps
        entry.due = due
        heappush(self._heap, (due, self._stamps, entry))
        self._shrink()

    def drop(self, entry: LeaseEntry) -> None:
        if entry.stamp:
            entry.stamp = 0
            self._waiting -= 1
            self._shrink()

    def first(self) -> LeaseEntry | None:
        heap = self._heap
        while heap:
            _, stamp, entry = heap[0]
            if entry.stamp == stamp:
                return entry
            heappop(heap)
        return None

    def pop(self) -> None:
        """Remove the entry that `first` just returned."""
        entry = heappop(self._heap)[2]
        entry.stamp = 0
        self._waiting -= 1

    def _shrink(self) -> None:
        if len(self._heap) > 2 * self._waiting + REBUILD_SLACK:
            self._heap = [node for node in self._heap if node[1] == node[2].stamp]
            heapify(self._heap)


class DeadlineHeap:
    """Leases ordered by deadline. An extended deadline is applied lazily, when its node reaches the top."""

    __slots__ = ("_heap", "_live", "_number")

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, LeaseEntry]] = []
        self._number = 0
        self._live = 0

    def add(self, entry: LeaseEntry) -> None:
        self._live += 1
        self._push(entry)

    def moved(self, entry: LeaseEntry) -> None:
        """Handle a changed deadline. Only an earlier one needs a new node."""
        if entry.deadline < entry.heap_deadline:
            self._push(entry)
            self._shrink()

    def drop(self) -> None:
        """Account for an entry that is no longer live."""
        self._live -= 1
        self._shrink()

    def first(self) -> LeaseEntry | None:
        heap = self._heap
        while heap:
            time, _, entry = heap[0]
            if not entry.live or entry.heap_deadline != time:
                heappop(heap)
            elif entry.deadline > time:
                self._number += 1
                entry.heap_deadline = entry.deadline
                heapreplace(heap, (entry.deadline, self._number, entry))
            else:
                return entry
        return None

    def _push(self, entry: LeaseEntry) -> None:
        self._number += 1
        entry.heap_deadline = entry.deadline
        heappush(self._heap, (entry.deadline, self._number, entry))

    def _shrink(self) -> None:
        if len(self._heap) > 2 * self._live + REBUILD_SLACK:
            self._heap = [node for node in self._heap if node[2].live and node[2].heap_deadline == node[0]]
            heapify(self._heap)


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
    clients: list[BackendClient] = attrs.field(factory=list[BackendClient])
    waiting: DueHeap = attrs.field(factory=DueHeap)
    deadlines: DeadlineHeap = attrs.field(factory=DeadlineHeap)
    leases: int = 0
    calls: int = 0
    failures: int = 0
    not_before: float = -inf

    def find(self, backend: LeaseBackend) -> BackendClient | None:
        for client in self.clients:
            if client.backend is backend:
                return client
        return None

    def client_for(self, backend: LeaseBackend) -> BackendClient:
        """Return the record for this client object, creating it if necessary."""
        client = self.find(backend)
        if client is None:
            client = BackendClient(backend)
            self.clients.append(client)
        return client

    def left(self, now: float) -> float:
        """Return the seconds until the earliest deadline."""
        first = self.deadlines.first()
        return inf if first is None else first.deadline - now

    def current(self) -> BackendClient:
        """Return the client to use next, preferring an open one."""
        return next((client for client in self.clients if not client.closed), self.clients[0])

    def demote(self, client: BackendClient, error: Exception) -> bool:
        """Move a failed client to the back. Return True to skip the backoff: it was closed, and another one is open."""
        if client in self.clients and len(self.clients) > 1:
            self.clients.remove(client)
            self.clients.append(client)
        if not isinstance(error, StoreClosed) or client.closed:
            return False
        client.closed = True
        return any(not other.closed for other in self.clients)


@attrs.define(eq=False)
class LeaseEntry:
    """A lease being renewed.

    Registering a removed lease creates a new entry with a higher generation, so late replies for the old one are
    ignored. Times are on the caller's clock. `effective_ttl` is the smaller of the granted and the reported TTL.
    """

    state: BackendState
    lease_id: int
    ttl: int
    generation: int
    sent_at: float
    effective_ttl: float
    deadline: float
    contributions: dict[HandleState, None] = attrs.field(factory=dict["HandleState", None])
    live: bool = True
    is_long_lived: bool = False  # See `LeaseHandle.mark_long_lived_`.
    task_name: str = ""  # Of the task that registered it first, for the log.
    labels_at_loss: tuple[str, ...] = ()
    in_flight: bool = False
    consecutive_failures: int = 0
    renewals: int = 0
    failures: int = 0
    calls: int = 0
    # Scheduling state
    due: float = inf
    stamp: int = 0  # Identifies its current node in `DueHeap`, and is 0 if it is not scheduled.
    heap_deadline: float = inf  # The key of its node in `DeadlineHeap`, which is never later than `deadline`.

    @property
    def key(self) -> tuple[str, int]:
        """The identity of a lease: backend and id."""
        return self.state.uid, self.lease_id


@attrs.define(eq=False)
class HandleState:
    """The registry's state for one handle. It has no reference to the handle, which can therefore be collected."""

    entry: LeaseEntry
    client: BackendClient
    label: str
    reason: LossReason | None = None
    released: bool = False
    cancel_callbacks: dict[object, Callable[[], None]] = attrs.field(factory=dict[object, "Callable[[], None]"])
    loss_callbacks: dict[object, Callable[[], None]] = attrs.field(factory=dict[object, "Callable[[], None]"])

    def lose(self, reason: LossReason) -> bool:
        """Mark the handle as lost. Return False if it was already lost or released."""
        if self.reason is not None or self.released:
            return False
        self.reason = reason
        self.end()
        return True

    def end(self) -> None:
        """Cancel the handle's open blocks."""
        ends, self.cancel_callbacks = self.cancel_callbacks, {}
        for end in ends.values():
            end()

    def notify(self) -> None:
        """Run the `on_lost` callbacks."""
        watchers, self.loss_callbacks = self.loss_callbacks, {}
        for watcher in watchers.values():
            call_safely(watcher)


def call_safely(callback: Callable[[], None]) -> None:
    """Run a user callback, logging any exception."""
    try:
        callback()
    except Exception as error:
        report_caught(error, "an on_lost callback")
        _log.exception("An on_lost callback for a lease raised an exception")


@attrs.frozen(eq=False)
class Renewal:
    """One keepalive request with a timeout of `limit` seconds. It is `degraded` if the backend's last one failed."""

    state: BackendState
    client: BackendClient
    entries: tuple[LeaseEntry, ...]
    limit: float
    degraded: bool = False

    @property
    def backend(self) -> LeaseBackend:
        return self.client.backend

    def lease_ids(self) -> list[int]:
        return [entry.lease_id for entry in self.entries]
