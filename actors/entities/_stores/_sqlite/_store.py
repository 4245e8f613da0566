"""The `EntityStore` in a SQLite file."""

import time
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from sqlite3 import Connection
from typing import final

from actors._jobs.table._sqlite._admit import admit
from actors._jobs.table._sqlite._file import begin
from actors.entities._stores._common import single_state
from actors.entities._stores._metadata import FORMAT, StoreMetadata, adopt_count, check_metadata
from leases import SqliteStore
from leases._sql.sqlite._clock import uptime
lazy from actors._jobs.table._values import NewJob
lazy from actors.entities._stores._protocol import EntityStore, Owners, Renewal, WriteBatch

from . import _queries
from ._operations import SqliteOperations
from ._schema import SCHEMA, migrate, read_metadata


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
class SqliteEntityStore(SqliteOperations):
    """Passes each call to the worker thread."""

    def __init__(self, file: SqliteStore, metadata: StoreMetadata) -> None:
        super().__init__(file.run_sql_, _wall_time)
        self.uid: str = file.uid
        self.id: str = metadata.id
        self.partitions: int = metadata.partitions
        self.owner_changes: None = None
        self._file = file

    async def renew(self, renewal: Renewal) -> Owners:
        metadata, owners = await self._file.run_sql_("renew", _queries.renew, renewal, uptime, write=True)
        check_metadata(self.uid, metadata, None)  # A newer release may have migrated the store.
        return owners

    async def commit(self, epochs: Mapping[str, int], batch: WriteBatch) -> Collection[str]:
        if not batch.replies and (row := single_state(epochs, batch)):
            return [] if await self._file.write_sql_("commit", _queries.PUT_ONE_STATE, row) else [row[0]]
        writes, size = _queries.plan_writes(batch, self._clock)
        number = batch.number if batch.is_recorded else 0  # No other batch needs the check: attempts run in order.
        table = batch.job_table
        admit_jobs = partial(self._admit, table.app, [*batch.jobs]) if batch.jobs and table is not None else None
        arguments = [*epochs.items()], number, batch.is_recorded, writes, admit_jobs
        return await self._file.run_sql_("commit", _queries.commit, *arguments, write=bool(writes or number), size=size)

    def _admit(self, app: str, jobs: Sequence[NewJob], connection: Connection) -> None:
        admit(begin(connection, self.uid, app), jobs)

    async def wait_for_change(self, seen: int) -> int:
        return seen


def _wall_time() -> float:
    """Look the function up for each call, because freezegun replaces it."""
    return time.time()
