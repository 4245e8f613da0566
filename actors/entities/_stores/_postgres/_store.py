"""The `EntityStore` in a PostgreSQL database."""

from __future__ import annotations

from contextlib import asynccontextmanager, closing
from math import inf
from typing import TYPE_CHECKING, final

import trio
from msgspec import json

from actors.entities._stores._common import is_empty, without_skipped_channels
from actors.entities._stores._metadata import FORMAT, SELECT_METADATA, check_metadata
from actors.entities._stores._protocol import (
    IMMEDIATELY,
    Owners,
    StoredEntity,
    StoredMessage,
    StoredReply,
    StoredState,
)
from leases import NotAStore, PermissionRefused
from leases.postgres._binary import bigint, bigint_array, boolean, decode_rows, double, text_array
from leases.postgres._pool import ConnectionPool
from leases.postgres._settings import lock_timeout, script_settings
from leases.postgres._url import PostgresUrl

from . import _routines
from ._arguments import batch_arrays, entity_arrays, renewal_arguments, request_arrays, turn_arguments
from ._schema import HAS_SCHEMA, MIGRATION, MISSING_PRIVILEGES, creation_script

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Collection, Mapping, Sequence

    from psycopg.pq.abc import PGresult

    from actors.entities._stores._protocol import EntityId, EntityStore, Renewal, RequestKey, WriteBatch
    from leases.postgres._connection import Connection


@asynccontextmanager
async def open_postgres(url: str, partitions: int | None) -> AsyncGenerator[EntityStore]:
    """Connect to the database, and create or migrate the entity tables if necessary."""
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
        self.owner_changes: None = None
        self._url = url
        self._lock_timeout = bigint(lock_timeout(url.timeout))
        self._pool = ConnectionPool(url, self._set_up)

    async def open(self, partitions: int | None) -> None:
        run = self._pool.run
        if not (await run("open", HAS_SCHEMA, None)).ntuples:
            await self._change_schema("create", creation_script(partitions))
        metadata = check_metadata(self.uid, decode_rows(await run("open", SELECT_METADATA, ())), partitions)
        if metadata.format < FORMAT:
            await self._change_schema("migrate", MIGRATION)
        if missing := [name for (name,) in decode_rows(await run("open", MISSING_PRIVILEGES, ()))]:
            raise PermissionRefused(self.uid, self._url.user, f"open: it needs {', '.join(missing)}")
        self.id, self.partitions = metadata.id, metadata.partitions
        self._pool.is_open = True

    def close(self) -> None:
        self._pool.close()

    async def _change_schema(self, operation: str, script: str) -> None:
        # The outcome may stay unknown: the script can be repeated, and the first renewal waits until it is durable.
        try:
            await self._pool.run(operation, script_settings(self._url.timeout) + script, None)
        except PermissionRefused as error:
            advice = f"to {operation} the entity tables, run `tenure entities migrate URL` as their owner"
            raise PermissionRefused(self.uid, error.user, f"{error.operation}; {advice}") from None

    async def _set_up(self, connection: Connection) -> None:
        if self.id:
            self._check_identity(await connection.execute(SELECT_METADATA, ()))

    def _check_identity(self, metadata: PGresult) -> None:
        """The address may now lead to another database, where this process's epochs mean nothing."""
        if check_metadata(self.uid, decode_rows(metadata), None).id != self.id:
            raise NotAStore(self.uid, "the database was replaced while it was open; restart this process")

    async def renew(self, renewal: Renewal) -> Owners:
        arguments = [self.id.encode(), bigint(FORMAT), *renewal_arguments(renewal), self._lock_timeout]
        try:
            result = await self._pool.run("renew", _routines.RENEW, arguments, write=True, kind="renewal")
            return json.decode(result.get_value(0, 0) or b"", type=Owners)
        except NotAStore as error:
            failure = error
        self._check_identity(await self._pool.run("renew", SELECT_METADATA, (), kind="renewal"))  # It may be newer.
        raise failure

    async def load(
        self, entities: Sequence[EntityId], requests: Sequence[RequestKey]
    ) -> tuple[dict[EntityId, StoredEntity], dict[RequestKey, StoredReply]]:
        parameters = [*entity_arrays(entities), *request_arrays(requests)]
        rows = decode_rows(await self._pool.run("load", _routines.LOAD, parameters))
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

    async def request_ids(self, limits: Mapping[EntityId, int]) -> dict[EntityId, list[bytes]]:
        await trio.lowlevel.checkpoint()
        return {}  # Only a stored function can force an index scan, and this format has none for the purpose.

    async def commit(self, epochs: Mapping[str, int], batch: WriteBatch) -> Collection[str]:
        if self._pool.is_direct and (turn := turn_arguments(epochs, batch)):
            statement = _routines.PUT_STATE_AND_REPLY if batch.replies else _routines.PUT_STATE
            if (await self._pool.run("commit", statement, [self._lock_timeout, *turn], write=True)).command_tuples:
                return []
        names = sorted(epochs)
        fence = text_array(names), bigint_array([epochs[name] for name in names])
        if is_empty(batch):
            result = await self._pool.run("commit", _routines.CHECK_EPOCHS, fence)
        else:
            attempt = bigint(batch.number), boolean(batch.is_recorded)
            parameters = [*fence, *attempt, *batch_arrays(batch), self._lock_timeout]
            result = await self._pool.run("commit", _routines.COMMIT_BATCH, parameters, write=True)
        stale = result.get_value(0, 0)
        return [] if stale is None else json.decode(stale, type=list[str])

    async def due(
        self, partitions: Sequence[str], now: float, limit: int, skip: Collection[EntityId]
    ) -> tuple[list[StoredMessage], float]:
        names = text_array(set(without_skipped_channels(partitions, skip)))
        parameters = [names, double(max(now, IMMEDIATELY)), bigint(limit), *entity_arrays(skip)]
        rows = decode_rows(await self._pool.run("due", _routines.DUE, parameters))
        *messages, upcoming = [StoredMessage(*row[1:]) for row in rows]
        return messages, inf if upcoming.due is None else upcoming.due

    async def purge_replies(self, limit: int) -> int:
        script = script_settings(self._url.timeout) + _routines.PURGE.format(limit)
        return (await self._pool.run("purge", script, None, write=True)).command_tuples or 0

    async def wait_for_change(self, seen: int) -> int:
        return seen

    async def backlog(self, now: float, limit: int) -> tuple[int, int]:
        [(pending, dead)] = decode_rows(
            await self._pool.run("backlog", _routines.BACKLOG, [double(now), bigint(limit)])
        )
        return pending, dead
