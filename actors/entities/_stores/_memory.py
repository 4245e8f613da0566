"""The in-memory entity store, used directly or across a simulated network."""

# `MemoryEntityStore` has no public members, and its client is in this module.
# pyright: reportPrivateUsage=false

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar, final

import trio

from leases import OutcomeUnknown, StoreClosed, StoreUnavailable
from lifecycle._util._struct import replace

from ._common import is_empty
from ._memory_tables import MemoryTables
from ._metadata import check_metadata, new_metadata_row

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence

    from lifecycle._util._environment import EntityStoreConnection

    from ._protocol import EntityId, Owners, Renewal, RequestKey, StoredEntity, StoredMessage, StoredReply, WriteBatch

T = TypeVar("T")


@final
class Changes:
    """A counter of writes that tasks can wait for."""

    def __init__(self) -> None:
        self._count = 0
        self._changed = trio.Event()

    def notify(self) -> None:
        self._count += 1
        self._changed.set()
        self._changed = trio.Event()

    async def wait(self, seen: int) -> int:
        if seen == self._count:
            await self._changed.wait()
        return self._count


@final
class MemoryEntityStore:
    """An entity store in memory, for tests.

    Pass the same instance as `store=` to several `open_entities` blocks to keep the data across a restart, or to share
    it between several systems in one process. It does no I/O and uses Trio's clock, so it works with virtual
    time. It is not thread-safe.
    """

    def __init__(self) -> None:
        self.changes_: Changes = Changes()
        self._owner_changes = Changes()
        self._tables = MemoryTables()
        self._metadata_row: Sequence[object] | None = None
        self._clock: trio.abc.Clock | None = None
        self._offset = self._last_reading = 0.0

    def _initialize(self, row: Sequence[object]) -> Sequence[object]:
        self._now()  # Time in a new run counts from here.
        if self._metadata_row is None:
            self._metadata_row = row
        return self._metadata_row

    def _now(self) -> float:
        """Read a clock that continues across Trio runs, whose own clocks have unrelated origins."""
        clock = trio.lowlevel.current_clock()
        if clock is not self._clock:
            self._clock, self._offset = clock, self._last_reading - clock.current_time()
        self._last_reading = clock.current_time() + self._offset
        return self._last_reading


@final
class MemoryEntityClient:
    """The `EntityStore` for a `MemoryEntityStore`.

    Arguments are copied because a simulated request can arrive after its call has ended.
    """

    def __init__(self, store: MemoryEntityStore, uid: str, connection: EntityStoreConnection | None = None) -> None:
        self.uid = uid
        self.id: str = ""
        self.partitions: int = 0
        self.owner_changes: Changes = store._owner_changes
        self._store = store
        self._tables = store._tables
        self._connection = connection
        self._closed = False
        self._host = ""

    async def open(self, partitions: int | None) -> None:
        proposed = new_metadata_row(partitions)  # Only this task has the simulated host's random generator.
        row = await self._call("open", lambda: self._store._initialize(proposed))
        metadata = check_metadata(self.uid, [row], partitions)
        self.id, self.partitions = metadata.id, metadata.partitions

    def close(self) -> None:
        self._closed = True
        if self._connection is None and self._host in self._tables.hosts:  # A later run must not wait for its TTL.
            del self._tables.hosts[self._host]
            self.owner_changes.notify()

    async def renew(self, renewal: Renewal) -> Owners:
        self._host = renewal.host

        def renew() -> Owners:
            if renewal.moves or self._tables.hosts.get(renewal.host, (0, None))[1] != renewal.info:
                self.owner_changes.notify()
            return self._tables.renew(renewal, self._store._now())

        return await self._call("renew", renew, write=True)

    async def load(
        self, entities: Sequence[EntityId], requests: Sequence[RequestKey]
    ) -> tuple[dict[EntityId, StoredEntity], dict[RequestKey, StoredReply]]:
        entities, requests = list(entities), list(requests)
        return await self._call("load", lambda: self._tables.load(entities, requests, self._store._now()))

    async def request_ids(self, limits: Mapping[EntityId, int]) -> dict[EntityId, list[bytes]]:
        limits = dict(limits)
        return await self._call("load", lambda: self._tables.request_ids(limits))

    async def commit(self, epochs: Mapping[str, int], batch: WriteBatch) -> Collection[str]:
        epochs = dict(epochs)
        batch = replace(batch)
        is_write = not is_empty(batch)

        def commit() -> list[str]:
            if is_write:
                self._store.changes_.notify()
            return self._tables.commit(epochs, batch, self._store._now())

        return await self._call("commit", commit, write=is_write)

    async def due(
        self, partitions: Sequence[str], now: float, limit: int, skip: Collection[EntityId]
    ) -> tuple[list[StoredMessage], float]:
        names, skip = set(partitions), set(skip)
        return await self._call("due", lambda: self._tables.due(names, now, limit, skip))

    async def purge_replies(self, limit: int) -> int:
        return await self._call("purge", lambda: self._tables.purge_replies(limit, self._store._now()), write=True)

    async def wait_for_change(self, seen: int) -> int:
        return await self._store.changes_.wait(seen)

    async def backlog(self, now: float, limit: int) -> tuple[int, int]:
        return await self._call("backlog", lambda: self._tables.backlog(now, limit))

    async def _call(self, operation: str, run: Callable[[], T], *, write: bool = False) -> T:
        if self._closed:
            raise StoreClosed(self.uid)
        connection = self._connection
        if connection is None:
            await trio.lowlevel.checkpoint()
            return run()

        def serve() -> T:
            if not connection.available:
                raise StoreUnavailable(self.uid, operation, "the store is down")
            return run()

        reply = await connection.round_trip(serve)
        if reply is None:
            raise (OutcomeUnknown if write else StoreUnavailable)(self.uid, operation, "the request timed out")
        return reply.unwrap()
