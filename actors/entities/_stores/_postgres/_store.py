"""The `EntityStore` in a PostgreSQL database."""

from __future__ import annotations

from contextlib import asynccontextmanager, closing
from math import inf
from typing import TYPE_CHECKING, Final, final

from msgspec import json

from actors.entities._stores._common import is_empty, without_skipped_channels
from actors.entities._stores._metadata import SELECT_METADATA, check_metadata
from actors.entities._stores._protocol import IMMEDIATELY, StoredEntity, StoredMessage, StoredReply, StoredState
from leases import NotAStore

from . import _queries
from ._binary import bigint, bigint_array, decode_rows, double, text_array
from ._pool import ConnectionPool
from ._schema import HAS_SCHEMA, creation_script, session_script
from ._url import PostgresUrl

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Collection, Mapping, Sequence

    from actors.entities._stores._protocol import EntityId, EntityStore, RequestKey, WriteBatch

    from ._connection import Connection

_OLDEST_SERVER: Final = 13


@asynccontextmanager
async def open_postgres(url: str, partitions: int | None) -> AsyncGenerator[EntityStore]:
    """Connect to the database, and create the entity tables if they are missing."""
    with closing(PostgresEntityStore(PostgresUrl.parse(url))) as store:
        await store.open(partitions)
        yield store


@final
class PostgresEntityStore:
    """Runs each call as one statement, so that no lock is held while the server waits for this process."""

    def __init__(self, url: PostgresUrl) -> None:
        self.uid: str = url.uid
        self.id: str = ""
        self.partitions: int = 0
        self.coordination_url: None = None
        self._settings = session_script(url.timeout) + _queries.PLANNER_SETTINGS
        self._pool = ConnectionPool(url, self._set_up)

    async def open(self, partitions: int | None) -> None:
        if not (await self._pool.run("open", HAS_SCHEMA, None)).ntuples:
            await self._pool.run("open", creation_script(partitions), None)
        metadata = check_metadata(self.uid, decode_rows(await self._pool.run("open", SELECT_METADATA, ())), partitions)
        self.id, self.partitions = metadata.id, metadata.partitions

    def close(self) -> None:
        self._pool.close()

    async def _set_up(self, connection: Connection) -> None:
        if (version := connection.pgconn.server_version // 10000) < _OLDEST_SERVER:
            raise NotAStore(self.uid, f"PostgreSQL {_OLDEST_SERVER} or newer is required (found {version})")
        if connection.pgconn.parameter_status(b"server_encoding") not in (b"UTF8", b"SQL_ASCII"):
            raise NotAStore(self.uid, "the database's encoding must be UTF8")
        await connection.execute_script(self._settings)
        if self.id:  # The address may now lead to another database, where this process's epochs mean nothing.
            rows = decode_rows(await connection.execute(await connection.prepare(SELECT_METADATA)))
            if check_metadata(self.uid, rows, None).id != self.id:
                raise NotAStore(self.uid, "the database was replaced while it was open; restart this process")

    async def acquire(self, partitions: Sequence[str]) -> dict[str, int]:
        result = await self._pool.run("acquire", _queries.ACQUIRE, [text_array(sorted(set(partitions)))], write=True)
        return json.decode(result.get_value(0, 0) or b"{}", type=dict[str, int])

    async def load(
        self, entities: Sequence[EntityId], requests: Sequence[RequestKey]
    ) -> tuple[dict[EntityId, StoredEntity], dict[RequestKey, StoredReply]]:
        parameters = [*_queries.entity_arrays(entities), *_queries.request_arrays(requests)]
        rows = decode_rows(await self._pool.run("load", _queries.LOAD, parameters))
        states: dict[EntityId, StoredState] = {}
        reminders: dict[EntityId, dict[bytes, bytes]] = {}
        replies: dict[RequestKey, StoredReply] = {}
        for kind, key, data, version, name, message_type, ttl in rows:
            if version is not None:
                states[kind, key] = StoredState(version, data)
            elif ttl is not None:
                replies[kind, key, name] = StoredReply(message_type, data, ttl)
            else:
                reminders.setdefault((kind, key), {})[name] = data
        return {
            each: StoredEntity(states.get(each), reminders.get(each, {})) for each in [*states, *reminders]
        }, replies

    async def commit(self, epochs: Mapping[str, int], batch: WriteBatch) -> Collection[str]:
        names = sorted(epochs)
        if small := _queries.small_commit(epochs, batch):
            return [] if (await self._pool.run("commit", *small, write=True)).command_tuples else names
        fence = text_array(names), bigint_array([epochs[name] for name in names])
        if is_empty(batch):
            result = await self._pool.run("commit", _queries.CHECK_EPOCHS, fence)
        else:
            parameters = [*fence, *_queries.batch_arrays(batch)]
            result = await self._pool.run("commit", _queries.COMMIT, parameters, write=True)
        stale = result.get_value(0, 0)
        return [] if stale is None else json.decode(stale, type=list[str])

    async def due(
        self, partitions: Sequence[str], now: float, limit: int, skip: Collection[EntityId]
    ) -> tuple[list[StoredMessage], float]:
        names = text_array(set(without_skipped_channels(partitions, skip)))
        parameters = [names, double(max(now, IMMEDIATELY)), bigint(limit), *_queries.entity_arrays(skip)]
        rows = decode_rows(await self._pool.run("due", _queries.DUE, parameters))
        *messages, upcoming = [StoredMessage(*row[1:]) for row in rows]
        return messages, inf if upcoming.due is None else upcoming.due

    async def purge_replies(self, limit: int) -> int:
        return (await self._pool.run("purge", _queries.PURGE.format(limit), None, write=True)).command_tuples or 0

    async def wait_for_change(self, seen: int) -> int:
        return seen

    async def backlog(self, now: float, limit: int) -> tuple[int, int]:
        [(pending, dead)] = decode_rows(await self._pool.run("backlog", _queries.BACKLOG, [double(now), bigint(limit)]))
        return pending, dead
