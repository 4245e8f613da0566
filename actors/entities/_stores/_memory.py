"""The in-memory entity store, used directly or across a simulated network.

It runs SQLite's SQL inline on `:memory:`. No thread is involved, so nothing holds up a virtual clock, and a simulation
stays deterministic.
"""


# `MemoryEntityStore` has no public members, and its client is in this module.
# pyright: reportPrivateUsage=false

import sqlite3
from collections.abc import Callable, Collection, Mapping, Sequence
from math import inf
from typing import final

import trio

from actors._jobs.table._ends import MESSAGE_TYPE as JOB_ENDED, EndMessage
from leases import OutcomeUnknown, ServerError, StoreClosed, StoreUnavailable
from leases._sql.sqlite._in_memory import MemoryDatabase
from lifecycle._util._struct import replace
lazy from lifecycle._util._environment import EntityStoreConnection

from ._common import is_empty
from ._metadata import SELECT_METADATA, check_metadata, new_metadata_row
from ._protocol import Owners, Renewal, StoredMessage, WriteBatch
from ._sqlite import _queries
from ._sqlite._operations import SqliteOperations
from ._sqlite._schema import SCHEMA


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
        self._clock: trio.abc.Clock | None = None
        self._offset = self._last_reading = 0.0
        self._database = MemoryDatabase()
        for statement in SCHEMA:
            self._database.execute(statement)

    def next_due_(self) -> float:
        """Return the wall-clock time of the first reminder or outbox message, or infinity."""
        [(due,)] = self._database.execute("SELECT min(due) FROM tenure_entity_messages")
        return inf if due is None else float(due)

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
class MemoryEntityClient(SqliteOperations):
    """The `EntityStore` for a `MemoryEntityStore`. A simulated request can arrive after its call has ended."""

    def __init__(self, store: MemoryEntityStore, uid: str, connection: EntityStoreConnection | None = None) -> None:
        super().__init__(self._call, store._now)
        self.uid = uid
        self.id: str = ""
        self.partitions: int = 0
        self.owner_changes: Changes = store._owner_changes
        self._store = store
        self._connection = connection
        self._closed = False
        self._host = ""

    async def open(self, partitions: int | None) -> None:
        proposed = new_metadata_row(partitions)  # Only this task has the simulated host's random generator.
        metadata = check_metadata(self.uid, await self._call("open", self._initialize, proposed), partitions)
        self.id, self.partitions = metadata.id, metadata.partitions

    def _initialize(self, database: sqlite3.Connection, proposed: Sequence[object]) -> _queries.Rows:
        self._clock()  # Time in a new run counts from here.
        if not database.execute(SELECT_METADATA).fetchall():
            database.execute("INSERT INTO tenure_entity_meta VALUES (?, ?, ?, ?, ?)", proposed)
        return database.execute(SELECT_METADATA).fetchall()

    def close(self) -> None:
        self._closed = True
        # A later run must not wait for the host's TTL.
        if self._connection is None and _queries.remove_host(self._store._database, self._host):
            self.owner_changes.notify()

    def add_job_end(self, end: EndMessage) -> None:
        """Store a message of the job table at once. In a real database, the two share a transaction."""
        id, to, data, time = end
        message = StoredMessage(id, to.partition(self.partitions), to.kind, to.key, JOB_ENDED, data, scheduled=time)
        batch = WriteBatch({}, {}, {id: message}, {}, [])
        self._transact("commit", self._commit, dict[str, int](), batch)

    async def renew(self, renewal: Renewal) -> Owners:
        self._host = renewal.host
        return await self._call("renew", self._renew, renewal, write=True)

    def _renew(self, database: sqlite3.Connection, renewal: Renewal) -> Owners:
        known = database.execute("SELECT info FROM tenure_entity_hosts WHERE id = ?", (renewal.host,)).fetchone()
        if renewal.moves or (known[0] if known else None) != renewal.info:
            self.owner_changes.notify()
        return _queries.renew(database, renewal, self._clock)[1]

    async def commit(self, epochs: Mapping[str, int], batch: WriteBatch) -> Collection[str]:
        return await self._call("commit", self._commit, dict(epochs), replace(batch), write=not is_empty(batch))

    def _commit(self, database: sqlite3.Connection, epochs: Mapping[str, int], batch: WriteBatch) -> list[str]:
        def admit_jobs(_: sqlite3.Connection) -> None:
            if batch.jobs and batch.job_table is not None:  # It has a database of its own.
                batch.job_table.admit_in_memory(batch.jobs)

        if not is_empty(batch):
            self._store.changes_.notify()
        writes, _ = _queries.plan_writes(batch, self._clock)
        # Every batch has its number checked, as on PostgreSQL, because an attempt may arrive after a later one.
        return _queries.commit(database, [*epochs.items()], batch.number, batch.is_recorded, writes, admit_jobs)

    async def wait_for_change(self, seen: int) -> int:
        return await self._store.changes_.wait(seen)

    async def _call[*Ts, T](
        self, operation: str, function: Callable[[sqlite3.Connection, *Ts], T], /, *args: *Ts, write: bool = False
    ) -> T:
        if self._closed:
            raise StoreClosed(self.uid)
        connection = self._connection
        if connection is None:
            await trio.lowlevel.checkpoint()
            return self._transact(operation, function, *args)

        def serve() -> T:
            if not connection.available:
                raise StoreUnavailable(self.uid, operation, "the store is down")
            return self._transact(operation, function, *args)

        reply = await connection.round_trip(serve)
        if reply is None:
            raise (OutcomeUnknown if write else StoreUnavailable)(self.uid, operation, "the request timed out")
        return reply.unwrap()

    def _transact[*Ts, T](self, operation: str, function: Callable[[sqlite3.Connection, *Ts], T], /, *args: *Ts) -> T:
        database = self._store._database
        try:
            database.execute("BEGIN")
            with database:
                return function(database, *args)
        except (sqlite3.Error, OverflowError, UnicodeError) as error:
            raise ServerError(self.uid, operation, None, str(error)) from error
