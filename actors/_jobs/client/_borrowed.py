"""Store jobs in the transaction of a caller's connection; see `actors._jobs.table._postgres._borrowed`.

Most calls are one query on that connection. The first of a process, and one whose queue must be counted, also use a
connection of Tenure's. That one can be unavailable because of the callers themselves, when their transactions hold all
connections of a pooler. The jobs are then stored without a count, after a wait for the URL's `timeout`. The call fails
instead if the queue is new, or if it is the first call and the URL has `options`. At the default `capacity`, about one
call in 10,000 counts the queue.
"""

import time
from collections import Counter
from collections.abc import Awaitable, Sequence
from math import inf
from typing import Final, cast, final

from actors._errors import InvalidSetting
from actors._jobs._queues import EnqueueRetry, JobRequest
from actors._jobs.table._blocking import close_stores
from actors._jobs.table._postgres._borrowed import (
    HAS_TABLES,
    NEEDS_ROOM,
    OTHER_TABLES,
    Location,
    cancel_query,
    duplicates_query,
    find_query,
    has_id_sql,
    insert_arguments,
    insert_sql,
)
from actors._jobs.table._postgres._encoding import Reader
from actors._jobs.table._postgres._insert import RECOUNT_FREELY, inserted
from actors._jobs.table._values import COUNT_EVERY, NewJob
from leases import LeasesError, NotAStore
from leases._sql.postgres._error_mapping import REPAIR_ADVICE
from leases._sql.postgres._url import PostgresUrl
from lifecycle._util._logs import get_logger
lazy from actors._jobs.registry._definition import Registry
lazy from actors._jobs.table._control import JobControl, JobDetails
lazy from actors._jobs.table._postgres._control import PostgresControl

from ._base import BLOCKING, Caller, Client
from ._drivers import query_for, sqlstate_of

PAUSE_AFTER_ERROR: Final = 30.0
"""Seconds for which callers do without Tenure's own connection, if they can, after it has failed."""

_NO_TABLES: Final = ("3F000", "42P01")  # an undefined schema or table
_NO_INDEX: Final = "42P10"  # for ON CONFLICT
_NO_ROUTINE: Final = "42883"

_log: Final = get_logger("tenure.app")


@final
class Inserter:
    """The inserts of one app into the store `url`. Threads may share it. Only an async `Caller` makes it suspend."""

    def __init__(self, registry: Registry, url: str) -> None:
        self.url: str = url
        self._registry = registry
        self._store = PostgresUrl.parse(url)
        self._location: Location | None = None
        self._paused_until = -inf

    async def store(
        self, client: Client, caller: Caller, requests: Sequence[JobRequest], connection: object
    ) -> list[str]:
        """Store all jobs or none, and return their ids. Raises like `Job.enqueue`."""
        query, registry, now = query_for(connection, is_async=caller.is_async), self._registry, time.time()
        rows, is_first = [each.row(registry, now) for each in requests], self._location is None

        async def insert(location: Location, count_per_job: float | None) -> bytes:
            arguments = insert_arguments(location, registry.name, rows, count_per_job)
            try:
                return bytes(await query(connection, insert_sql(location.schema, is_first), arguments) or b"")
            except Exception as error:
                if (code := sqlstate_of(error)) not in (*_NO_TABLES, _NO_INDEX, _NO_ROUTINE):
                    raise
                self._location = None  # The database may have been created again.
                if code in _NO_TABLES:
                    raise self._other_database() from error
                if code == _NO_ROUTINE and not is_first:  # Only the first query shows that the tables are there.
                    advice = f"If the database is the right one, a routine is missing; {REPAIR_ADVICE}."
                    raise InvalidSetting(f"{self._other_database()} {advice}") from error
                missing = "the index tenure_jobs_by_unique_key" if code == _NO_INDEX else "a routine"
                raise requests[0].failure(f"{self._store.uid} lacks {missing}; {REPAIR_ADVICE}") from error

        async def reserve() -> Location:
            location, full = await self._reserve(client, caller, rows)
            if full and any(row.unique_key for row in rows):  # A duplicate needs no room.
                sql, arguments = duplicates_query(location.schema, registry.name, rows)
                if places := {*map(int, (await query(connection, sql, arguments)).split())}:
                    new = [row for place, row in enumerate(rows, 1) if place not in places]
                    location, full = await self._reserve(client, caller, new)
            if full:
                retry = EnqueueRetry(requests, registry, self._store.uid)
                retry.refused(full)
                raise retry.full()
            return location

        location = self._location or await self._first_location(client, caller, requests)
        is_paused = time.monotonic() < self._paused_until
        reply = await insert(location, 0.0 if is_paused else COUNT_EVERY / _luck(rows[0].id))
        if reply in (NEEDS_ROOM, OTHER_TABLES):
            try:
                location = await reserve()
            except LeasesError as error:
                if (reply := await insert(location, 0.0)) in (NEEDS_ROOM, OTHER_TABLES):  # noqa: ASYNC120 (handled)
                    raise requests[0].failure(str(error)) from error
            else:
                if (reply := await insert(location, None)) == OTHER_TABLES:
                    raise self._other_database()
        return inserted(rows, Reader(reply)).ids if reply else [each.id for each in rows]

    async def is_reached_by(self, client: Client, connection: object) -> bool:
        """Return whether Django's connection leads to the store, without failing its transaction if it does not."""
        query, (database, schema, id) = query_for(connection, is_async=False), await self._locate(client, BLOCKING)
        has_tables = await query(connection, HAS_TABLES, (database, schema))
        return bool(has_tables and await query(connection, has_id_sql(schema), (id,)))

    async def find(self, client: Client, id: str, connection: object) -> JobDetails | None:
        """Return a job as the transaction of a blocking connection sees it, if its search path has the tables."""
        query, location = query_for(connection, is_async=False), await self._locate(client, BLOCKING)
        try:
            reply = await query(connection, *find_query(location.schema, self._registry.name, id))
        except Exception as error:
            if sqlstate_of(error) == _NO_ROUTINE:
                error.add_note(f"A routine of {self._store.uid} is missing; {REPAIR_ADVICE}.")
            raise
        return Reader(bytes(reply)).details() if reply else None

    async def cancel(self, client: Client, caller: Caller, queue: str, id: str, connection: object) -> bool:
        """Cancel a job that the transaction of `connection` has stored, and return whether there was one."""
        query, location = query_for(connection, is_async=caller.is_async), await self._locate(client, caller)
        return bool(await query(connection, *cancel_query(location.schema, self._registry.name, id, queue)))

    async def _locate(self, client: Client, caller: Caller) -> Location:
        """Return where the tables are, and create them if they are missing. Raises store errors."""
        return self._location or (await self._reserve(client, caller, ()))[0]

    async def _first_location(self, client: Client, caller: Caller, requests: Sequence[JobRequest]) -> Location:
        """Like `_locate`, but fall back on the name of the database if the URL selects no schema."""
        database = "" if self._store.parameter("options") else self._store.parameter("dbname")
        try:
            if not database or time.monotonic() >= self._paused_until:
                return await self._locate(client, caller)
        except LeasesError as error:
            if not database or time.monotonic() >= self._paused_until:
                raise requests[0].failure(str(error)) from error
        return Location(database)

    async def _reserve(self, client: Client, caller: Caller, rows: Sequence[NewJob]) -> tuple[Location, str]:
        """Return where the tables are, and the name of a queue that lacks room for its `rows`, if any."""
        amounts = Counter(queue for queue, _ in {(row.queue, row.unique_key or row.id) for row in rows})
        queues = {name: (self._registry.capacity(name), amount) for name, amount in amounts.items()}

        def command(control: JobControl) -> Awaitable[tuple[Location, str]]:
            return cast("PostgresControl", control).reserve(queues)

        try:
            location, full = await caller.run(client, "connection=", command)
        except LeasesError as error:
            text = "App %s cannot check its queues for an enqueue in a transaction: %s"
            _log.warning(text, self._registry.name, error)
            if isinstance(error, NotAStore) or not error.is_permanent_:  # A full pooler is silent.
                self._paused_until = time.monotonic() + PAUSE_AFTER_ERROR
            raise
        if not full and all(capacity > RECOUNT_FREELY for capacity, _ in queues.values()):
            close_stores(self._registry)  # A web process would otherwise keep a connection that it hardly needs.
        self._location, self._paused_until = location, -inf
        return location, full

    def _other_database(self) -> InvalidSetting:
        return InvalidSetting(
            f"connection does not lead to the job tables of app {self._registry.name!r}, which are in "
            f"{self._store.uid}. Keep the store in the application's database, or enqueue after the commit, without "
            "connection=."
        )


def _luck(id: str) -> float:
    """Return a number above 0 and up to 1, from the random end of a job's id."""
    return (int(id[-8:], 16) + 1) / 16**8
