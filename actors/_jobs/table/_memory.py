"""The job table of `embedded:` and of simulated databases: SQLite's SQL, inline on `:memory:`.

No thread is involved, so nothing holds up a virtual clock, and a simulation stays deterministic.
"""

import sqlite3
from collections.abc import Awaitable, Callable, Generator, Iterable
from contextlib import AbstractContextManager, contextmanager, nullcontext
from math import inf
from typing import Final, final

import trio

from leases import ServerError
from leases._sql.sqlite._in_memory import MemoryDatabase
from leases.memory._network import SimulatedNetwork, SimulatedRequest
from lifecycle._util._wall_clock import WallClock
lazy from lifecycle._util._environment import StoreConnection

from ._sqlite._schema import create_tables
from ._sqlite._store import SqliteJobStore
from ._sqlite._transaction import Executor, JobTransaction, Presence
lazy from ._ends import EndMessage
lazy from ._protocol import JobStore

_DAY: Final = 86400.0


async def open_memory_jobs(
    network: SimulatedNetwork, connection: StoreConnection | None, app: str, *, create: bool
) -> JobStore | None:
    """See `open_job_store`. A client's faults for *commit* affect the writes, and those for *range* the reads."""
    server = network.server

    def open_tables(_: float) -> bool:
        if server.borrower_tables is None and create:
            server.borrower_tables = MemoryTables(server.uid)
        return server.borrower_tables is not None

    if not await network.call(SimulatedRequest("status", open_tables)):
        return None
    assert isinstance(server.borrower_tables, MemoryTables)
    return SqliteJobStore(_MemoryExecutor(server.borrower_tables, network, connection, app), server.borrower_tables)


@final
class MemoryTables:
    """The job tables of a `MemoryServer`, with the listeners and presences of all its clients."""

    def __init__(self, uid: str) -> None:
        self.listeners: list[tuple[str, Callable[[str | None], None]]] = []
        self.presences: set[str] = set()
        self.presences_created: int = 0
        self.on_end: Callable[[EndMessage], None] = lambda _: None
        self._uid = uid
        self._now: float = 0.0
        self._next_at: float = 0.0
        self.clear()

    def clear(self) -> None:
        """Start with an empty database."""
        self.connection: sqlite3.Connection = MemoryDatabase()
        create_tables(self.connection, self._uid)

    def run[T](self, operation: str, transaction: JobTransaction, function: Callable[[JobTransaction], T]) -> T:
        """Call a function in a transaction, and deliver its messages and hints."""
        # A virtual clock stands still between calls, whose jobs must keep their order all the same.
        if transaction.now >= self._now:
            transaction.next_at = max(transaction.now, self._next_at)
        try:
            self.connection.execute("BEGIN")
            with self.connection:
                result = function(transaction)
        except (sqlite3.Error, OverflowError, UnicodeError) as error:
            raise ServerError(self._uid, operation, None, str(error)) from error
        self._now, self._next_at = transaction.now, transaction.next_at
        for message in transaction.ends:
            self.on_end(message)
        self.send(transaction.app, transaction.hints)
        return result

    def send(self, app: str, hints: Iterable[str | None]) -> None:
        """Give hints to the listeners of an app."""
        for hint in hints:
            for its_app, on_hint in self.listeners:
                if its_app == app:
                    on_hint(hint)


@final
class _MemoryPresence:
    def __init__(self, tables: MemoryTables) -> None:
        tables.presences_created += 1
        self.id = str(tables.presences_created)
        self._tables = tables

    def is_released(self, other: str) -> bool:
        return other not in self._tables.presences


@final
class _MemoryExecutor(Executor):
    """An `Executor` whose calls meet the faults and partitions of a client.

    `embedded:` loses no hint and sees each worker end. It therefore needs no polling and hardly any heartbeats, and a
    test can skip a year. A simulated database has neither advantage, like PostgreSQL.
    """

    def __init__(
        self, tables: MemoryTables, network: SimulatedNetwork, connection: StoreConnection | None, app: str
    ) -> None:
        self.beat_interval = _DAY if connection is None else 5.0
        self.poll_interval = inf if connection is None else 5.0
        self._tables = tables
        self._network = network
        self._connection = connection
        self._app = app

    async def read[*Ts, T](self, operation: str, function: Callable[[JobTransaction, *Ts], T], /, *args: *Ts) -> T:
        effect = self._effect(operation, lambda tx: function(tx, *args))
        return await self._network.call(SimulatedRequest("range", effect))

    async def write[*Ts, T](
        self,
        operation: str,
        function: Callable[[JobTransaction, *Ts], T],
        /,
        *args: *Ts,
        is_durable: bool = True,
        size: int = 0,
    ) -> T:
        effect = self._effect(operation, lambda tx: function(tx, *args))
        return await self._network.call(SimulatedRequest("commit", effect, write=True, may_be_late=True))

    def run_now[*Ts, T](self, operation: str, function: Callable[[JobTransaction, *Ts], T], /, *args: *Ts) -> T:
        return self._effect(operation, lambda tx: function(tx, *args))(0.0)  # Only workers read the uptime.

    def _effect[T](self, operation: str, function: Callable[[JobTransaction], T]) -> Callable[[float], T]:
        def effect(uptime: float) -> T:
            now = WallClock.of_run().now() if self._connection is None else self._connection.server_time()
            boot_id = str(self._network.server.stops) if self._connection else ""
            transaction = JobTransaction(self._tables.connection, self._app, now, uptime, boot_id)
            return self._tables.run(operation, transaction, function)

        return effect

    def hold_presence(self) -> AbstractContextManager[Presence | None]:
        return self._embedded_presence() if self._connection is None else nullcontext()

    @contextmanager
    def _embedded_presence(self) -> Generator[Presence]:
        presence = _MemoryPresence(self._tables)
        self._tables.presences.add(presence.id)
        try:
            yield presence
        finally:
            self._tables.presences.remove(presence.id)
            self._tables.send(self._app, [None])

    async def listen(self, on_hint: Callable[[str | None], None], on_signal: Callable[[], Awaitable[None]]) -> None:
        connection = self._connection
        if connection is None:
            with self._listening(on_hint):
                await trio.sleep_forever()
            return
        pending: dict[str | None, None] = {}
        arrived = trio.Event()

        def collect(hint: str | None) -> None:
            pending[hint] = None
            arrived.set()

        with self._listening(collect):
            while True:
                await arrived.wait()
                hints, arrived = [*pending], trio.Event()
                pending.clear()
                if await connection.deliver_event():
                    for hint in hints:
                        on_hint(hint)

    @contextmanager
    def _listening(self, on_hint: Callable[[str | None], None]) -> Generator[None]:
        self._tables.listeners.append((self._app, on_hint))
        try:
            on_hint(None)  # for the commits before this call
            yield
        finally:
            self._tables.listeners.remove((self._app, on_hint))
