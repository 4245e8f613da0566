"""The `EntityStore` in a SQLite file."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, final

from actors.entities._stores._common import single_state, without_skipped_channels
from actors.entities._stores._metadata import FORMAT, adopt_count, check_metadata
from actors.entities._stores._scan import scan_sqlite
from leases import SqliteStore

from . import _queries
from ._schema import SCHEMA, migrate, read_metadata

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Collection, Mapping, Sequence

    from actors.entities._stores._metadata import StoreMetadata
    from actors.entities._stores._protocol import (
        EntityId,
        EntityStore,
        Owners,
        Renewal,
        RequestKey,
        StoredEntity,
        StoredMessage,
        StoredReply,
        WriteBatch,
    )
    from actors.entities._stores._scan import KeyRange, Row


@asynccontextmanager
async def open_sqlite(url: str, partitions: int | None) -> AsyncGenerator[EntityStore]:
    """Open the file, and create, migrate or repair its entity tables if necessary."""
    async with SqliteStore(url) as file:
        rows = await file.run_sql_("open", read_metadata)
        if rows is None or adopt_count(rows, partitions) or check_metadata(file.uid, rows, partitions).format < FORMAT:
            rows = await file.run_sql_("open", migrate, partitions, write=True)
        metadata = check_metadata(file.uid, rows, partitions)
        await file.repair_(SCHEMA, {})
        yield SqliteEntityStore(file, metadata)


@final
class SqliteEntityStore:
    """Passes each call to the worker thread. Arguments are copied because the thread may outlive a cancelled call."""

    def __init__(self, file: SqliteStore, metadata: StoreMetadata) -> None:
        self.uid: str = file.uid
        self.id: str = metadata.id
        self.partitions: int = metadata.partitions
        self.owner_changes: None = None
        self._file = file

    async def renew(self, renewal: Renewal) -> Owners:
        metadata, owners = await self._file.run_sql_("renew", _queries.renew, renewal, write=True)
        check_metadata(self.uid, metadata, None)  # A newer release may have migrated the store.
        return owners

    async def load(
        self, entities: Sequence[EntityId], requests: Sequence[RequestKey]
    ) -> tuple[dict[EntityId, StoredEntity], dict[RequestKey, StoredReply]]:
        return await self._file.run_sql_("load", _queries.load, [*entities], [*requests])

    async def request_ids(self, limits: Mapping[EntityId, int]) -> dict[EntityId, list[bytes]]:
        return await self._file.run_sql_("load", _queries.request_ids, {**limits})

    async def commit(self, epochs: Mapping[str, int], batch: WriteBatch) -> Collection[str]:
        if not batch.replies and (row := single_state(epochs, batch)):
            return [] if await self._file.write_sql_("commit", _queries.PUT_ONE_STATE, row) else [row[0]]
        writes, size = _queries.plan_writes(batch)
        number = batch.number if batch.is_recorded else 0
        jobs = (self.uid, batch.job_table.app, [*batch.jobs]) if batch.jobs and batch.job_table is not None else None
        return await self._file.run_sql_(
            "commit", _queries.commit, [*epochs.items()], number, writes, jobs, write=bool(writes or number), size=size
        )

    async def due(
        self, partitions: Sequence[str], now: float, limit: int, skip: Collection[EntityId]
    ) -> tuple[list[StoredMessage], float]:
        names = [*without_skipped_channels(partitions, skip)]
        return await self._file.run_sql_("due", _queries.due, names, now, limit, [*skip])

    async def due_for(self, partitions: Mapping[EntityId, str], now: float, limit: int) -> list[StoredMessage]:
        return await self._file.run_sql_("due", _queries.due_for, {**partitions}, now, limit)

    async def purge_replies(self, limit: int) -> int:
        return await self._file.run_sql_("purge", _queries.purge_replies, limit, write=True)

    async def wait_for_change(self, seen: int) -> int:
        return seen

    async def backlog(self, now: float, limit: int) -> tuple[int, int]:
        return await self._file.run_sql_("backlog", _queries.backlog, now, limit)

    async def scan(self, keys: KeyRange) -> list[Row]:
        return await self._file.run_sql_("list entities", scan_sqlite, keys)

    async def has_data(self, kind: str) -> bool:
        return await self._file.run_sql_("has_data", _queries.has_data, kind)
