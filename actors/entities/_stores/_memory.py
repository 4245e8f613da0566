"""The in-memory entity store, used directly or across a simulated network.

`MemoryTables` holds the data. It is sans-I/O, and `EntityStore` documents its operations.
"""


# `MemoryEntityStore` has no public members, and its client is in this module.
# pyright: reportPrivateUsage=false

from __future__ import annotations

from bisect import bisect_left, insort
from heapq import nsmallest
from itertools import count, islice
from math import inf
from typing import TYPE_CHECKING, TypeVar, final

import trio

from actors._job_table._ends import MESSAGE_TYPE as JOB_ENDED, EndMessage
from leases import OutcomeUnknown, StoreClosed, StoreUnavailable
from lifecycle._util._struct import replace

from ._common import is_empty
from ._metadata import check_metadata, new_metadata_row
from ._protocol import IMMEDIATELY, Owners, StoredEntity, StoredMessage, WriteBatch
from ._scan import PAGE_ROWS, first_page

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

    from lifecycle._util._environment import EntityStoreConnection

    from ._protocol import EntityId, Renewal, RequestKey, StoredReply, StoredState
    from ._scan import KeyRange, Row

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
        self.now_: Callable[[], float] | None = None
        """A clock to use instead of Trio's."""
        self._owner_changes = Changes()
        self._tables = MemoryTables()
        self._metadata_row: Sequence[object] | None = None
        self._clock: trio.abc.Clock | None = None
        self._offset = self._last_reading = 0.0

    def next_due_(self) -> float:
        """Return the wall-clock time of the first reminder or outbox message, or infinity."""
        return next((due for due, _, _ in self._tables._messages_by_due[:1]), inf)

    def _initialize(self, row: Sequence[object]) -> Sequence[object]:
        self._now()  # Time in a new run counts from here.
        if self._metadata_row is None:
            self._metadata_row = row
        return self._metadata_row

    def _now(self) -> float:
        """Read a clock that continues across Trio runs, whose own clocks have unrelated origins."""
        if self.now_ is not None:
            return self.now_()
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

    def add_job_end(self, end: EndMessage) -> None:
        """Store a message of the job table at once. In a real database, the two share a transaction."""
        id, to, data, time = end
        message = StoredMessage(id, to.partition(self.partitions), to.kind, to.key, JOB_ENDED, data, scheduled=time)
        self._tables.commit({}, WriteBatch({}, {}, {id: message}, {}, []), 0.0)
        self._store.changes_.notify()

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

    async def due_for(self, partitions: Mapping[EntityId, str], now: float, limit: int) -> list[StoredMessage]:
        entities = [*partitions]
        return await self._call("due", lambda: [m for each in entities for m in self._tables.due_for(each, now, limit)])

    async def purge_replies(self, limit: int) -> int:
        return await self._call("purge", lambda: self._tables.purge_replies(limit, self._store._now()), write=True)

    async def wait_for_change(self, seen: int) -> int:
        return await self._store.changes_.wait(seen)

    async def backlog(self, now: float, limit: int) -> tuple[int, int]:
        return await self._call("backlog", lambda: self._tables.backlog(now, limit))

    async def scan(self, keys: KeyRange) -> list[Row]:
        return await self._call("list entities", lambda: self._tables.scan(keys))

    async def has_data(self, kind: str) -> bool:
        return await self._call("has_data", lambda: self._tables.has_data(kind))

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


@final
class MemoryTables:
    """Owners, states, replies and messages. Arguments named `clock` are readings of the store's own clock."""

    def __init__(self) -> None:
        self.hosts: dict[str, tuple[int, str]] = {}
        self._partitions: dict[str, tuple[int, str]] = {}
        self._last_commits: dict[str, int] = {}
        self._states: dict[EntityId, StoredState] = {}
        self._replies: dict[RequestKey, tuple[float, StoredReply]] = {}
        self._replies_by_expiry: list[tuple[float, RequestKey]] = []
        self._request_ids: dict[EntityId, dict[bytes, None]] = {}
        self._messages: dict[bytes, tuple[int, StoredMessage]] = {}
        self._messages_by_due: list[tuple[float, int, StoredMessage]] = []
        self._reminders: dict[EntityId, dict[bytes, bytes]] = {}  # names by message ID
        self._sequence = count()

    def renew(self, renewal: Renewal, clock: float) -> Owners:
        hosts, now = self.hosts, int(clock * 1000)
        hosts[renewal.host] = now, renewal.info or ""
        for host, stamp in renewal.evict.items():
            if host in hosts and hosts[host][0] == stamp:
                del hosts[host]
        for name, (expected, successor) in renewal.moves.items():
            epoch, owner = self._partitions.get(name, (0, ""))
            if epoch == expected and (owner == renewal.host or owner not in hosts):
                self._partitions[name], self._last_commits[name] = (epoch + 1, successor), 0
        if renewal.info is None:
            del hosts[renewal.host]
        return Owners(now, {**hosts}, {**self._partitions})

    def load(
        self, entities: Sequence[EntityId], requests: Sequence[RequestKey], clock: float
    ) -> tuple[dict[EntityId, StoredEntity], dict[RequestKey, StoredReply]]:
        found: dict[EntityId, StoredEntity] = {}
        for entity in entities:
            state, names = self._states.get(entity), self._reminders.get(entity, {})
            if state is not None or names:
                reminders = (self._messages[message_id][1] for message_id in names)
                due = {m.id: m.due for m in reminders if m.due is not None and not m.error}
                found[entity] = StoredEntity(state, {name: message_id for message_id, name in names.items()}, due)
        stored = {request: self._replies[request] for request in requests if request in self._replies}
        return found, {key: replace(reply, keep_for=end - clock) for key, (end, reply) in stored.items() if end > clock}

    def request_ids(self, limits: Mapping[EntityId, int]) -> dict[EntityId, list[bytes]]:
        stored = {entity: self._request_ids.get(entity, {}) for entity in limits}
        return {entity: [*ids] for entity, ids in stored.items() if len(ids) <= limits[entity]}

    def commit(self, epochs: Mapping[str, int], batch: WriteBatch, clock: float) -> list[str]:
        if stale := [name for name, epoch in epochs.items() if self._partitions.get(name, (None,))[0] != epoch]:
            return stale
        if any(self._last_commits[name] >= batch.number for name in epochs):
            return []
        if batch.jobs and batch.job_table is not None:  # First, because only this can fail.
            batch.job_table.admit_in_memory(batch.jobs)
        if batch.is_recorded:
            self._last_commits |= dict.fromkeys(epochs, batch.number)
        for entity, state in batch.states.items():
            if state is None:
                self._states.pop(entity, None)
            else:
                self._states[entity] = state
        for request, reply in batch.replies.items():
            if request in self._replies:
                del self._replies_by_expiry[bisect_left(self._replies_by_expiry, (self._replies[request][0], request))]
            self._replies[request] = clock + reply.keep_for, reply
            self._request_ids.setdefault(request[:2], {})[request[2]] = None
            insort(self._replies_by_expiry, (clock + reply.keep_for, request))
        for message_id in batch.consumed:
            if message_id in self._messages:
                self._remove(message_id)
        for message_id, updated in batch.updated.items():
            if message_id in self._messages:
                self._insert(self._remove(message_id), updated)
        for message_id, message in batch.added.items():
            if message_id not in self._messages:
                self._insert(next(self._sequence), message)
        return []

    def due(
        self, partitions: Collection[str], now: float, limit: int, skip: Collection[EntityId]
    ) -> tuple[list[StoredMessage], float]:
        index = self._messages_by_due

        def page(start: int, end: int) -> Iterator[StoredMessage]:
            messages = (index[position][2] for position in range(start, end))
            return islice((m for m in messages if m.partition in partitions and (m.kind, m.key) not in skip), limit)

        timed, future = self._count_due(IMMEDIATELY), self._count_due(max(now, IMMEDIATELY))
        return [*page(0, timed), *page(timed, future)], index[future][0] if future < len(index) else inf

    def due_for(self, entity: EntityId, now: float, limit: int) -> list[StoredMessage]:
        immediate = (m for _, _, m in islice(self._messages_by_due, self._count_due(IMMEDIATELY)) if m.reminder is None)
        reminders = (self._messages[message_id] for message_id in self._reminders.get(entity, ()))
        due = sorted((m.due, sequence, m) for sequence, m in reminders if m.due is not None and m.due <= now)
        return [*islice((m for m in immediate if (m.kind, m.key) == entity), limit), *(m for _, _, m in due[:limit])]

    def purge_replies(self, limit: int, clock: float) -> int:
        expired = [request for expires, request in self._replies_by_expiry[:limit] if expires <= clock]
        del self._replies_by_expiry[: len(expired)]
        for request in expired:
            del self._replies[request]
            ids = self._request_ids[request[:2]]
            del ids[request[2]]
            if not ids:
                del self._request_ids[request[:2]]
        return len(expired)

    def backlog(self, now: float, limit: int) -> tuple[int, int]:
        return min(self._count_due(now), limit), min(len(self._messages) - len(self._messages_by_due), limit)

    def scan(self, keys: KeyRange) -> list[Row]:
        in_range = (key for kind, key in self._states if kind == keys.kind and keys.start <= key < keys.end)
        states = ((key, self._states[keys.kind, key]) for key in nsmallest(PAGE_ROWS, in_range))
        return first_page((key, state.version, state.data) for key, state in states)

    def has_data(self, kind: str) -> bool:
        return any(each[0] == kind for each in self._states) or any(m.kind == kind for _, m in self._messages.values())

    def _count_due(self, now: float) -> int:
        return bisect_left(self._messages_by_due, (now, inf))

    def _insert(self, sequence: int, message: StoredMessage) -> None:
        self._messages[message.id] = sequence, message
        if message.due is not None:
            insort(self._messages_by_due, (message.due, sequence, message))
        if message.reminder is not None:
            self._reminders.setdefault((message.kind, message.key), {})[message.id] = message.reminder

    def _remove(self, message_id: bytes) -> int:
        sequence, message = self._messages.pop(message_id)
        if message.due is not None:
            del self._messages_by_due[bisect_left(self._messages_by_due, (message.due, sequence))]
        if message.reminder is not None:
            names = self._reminders[message.kind, message.key]
            del names[message_id]
            if not names:
                del self._reminders[message.kind, message.key]
        return sequence
