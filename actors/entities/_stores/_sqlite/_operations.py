"""The operations of `EntityStore` that are the same for a SQLite file and for SQLite in memory."""

from collections.abc import Callable, Collection, Mapping, Sequence
from sqlite3 import Connection
from typing import Protocol

from actors.entities._stores._common import without_skipped_channels
from actors.entities._stores._scan import KeyRange, Row, scan_sqlite
lazy from actors.entities._stores._protocol import EntityId, RequestKey, StoredEntity, StoredMessage, StoredReply

from . import _queries


class _Run(Protocol):
    async def __call__[*Ts, T](
        self, operation: str, function: Callable[[Connection, *Ts], T], /, *args: *Ts, write: bool = False
    ) -> T: ...


class SqliteOperations:
    """`run` calls a function in a transaction, and `clock` is the time by which replies expire.

    Arguments are copied because the transaction may run after its call has been cancelled.
    """

    def __init__(self, run: _Run, clock: Callable[[], float]) -> None:
        self._run: _Run = run
        self._clock: Callable[[], float] = clock

    async def read_partitions(self) -> dict[str, tuple[int, str]]:
        return await self._run("open", _queries.read_partitions)

    async def load(
        self, entities: Sequence[EntityId], requests: Sequence[RequestKey]
    ) -> tuple[dict[EntityId, StoredEntity], dict[RequestKey, StoredReply]]:
        return await self._run("load", _queries.load, [*entities], [*requests], self._clock)

    async def request_ids(self, limits: Mapping[EntityId, int]) -> dict[EntityId, list[bytes]]:
        return await self._run("load", _queries.request_ids, {**limits})

    async def due(
        self, partitions: Sequence[str], now: float, limit: int, skip: Collection[EntityId]
    ) -> tuple[list[StoredMessage], float]:
        names = [*without_skipped_channels(partitions, skip)]
        return await self._run("due", _queries.due, names, now, limit, [*skip])

    async def due_for(self, partitions: Mapping[EntityId, str], now: float, limit: int) -> list[StoredMessage]:
        return await self._run("due", _queries.due_for, {**partitions}, now, limit)

    async def purge_replies(self, limit: int) -> int:
        return await self._run("purge", _queries.purge_replies, limit, self._clock, write=True)

    async def backlog(self, now: float, limit: int) -> tuple[int, int]:
        return await self._run("backlog", _queries.backlog, now, limit)

    async def scan(self, keys: KeyRange) -> list[Row]:
        return await self._run("list entities", scan_sqlite, keys)

    async def has_data(self, kind: str) -> bool:
        return await self._run("has_data", _queries.has_data, kind)
