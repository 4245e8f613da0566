"""Run `PostgresJobs` with blocking calls; see `actors._jobs.table._blocking`."""

import codecs
import time
from collections.abc import Callable, Collection, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, final

lazy from psycopg.pq.abc import PGresult

from leases import LeasesError
from leases._sql.postgres._binary import decode_rows
from leases._sql.postgres._blocking import BlockingPool
from leases._sql.postgres._url import PostgresUrl
from leases.postgres._session import Session
lazy from leases._sql.postgres._connection import Connection

from .._blocking import cutoff
from .._control import run_blocking
from .._values import Inserted, NewJob
from ._control import PostgresControl
from ._hints import Hints
from ._schema import SELECT_FORMAT
from ._store import PostgresJobs, check_format, open_jobs
lazy from ._encoding import Reader


@final
class BlockingPostgres:
    """A `BlockingStore`, and the `Routines` of its `control`. Their docstrings apply."""

    def __init__(self, url: str, app: str) -> None:
        for name in "idna", "unicode_escape":  # A fork or a signal must not find a call importing them.
            codecs.lookup(name)
        parsed = PostgresUrl.parse(url)
        self.uid: str = parsed.uid
        self.control: PostgresControl = PostgresControl(self)
        self._app = app
        self._timeout = parsed.timeout
        self._pool = BlockingPool(parsed, self._check_tables)
        self._session = Session(parsed, self._pool)
        self._jobs: PostgresJobs | None = None

    def insert(self, job: NewJob, deadline: float) -> bool:
        return not self._call("enqueue", lambda table: table.insert([job]), deadline)

    def insert_all(self, jobs: Sequence[NewJob], deadline: float) -> Inserted:
        return self._call("enqueue", lambda table: table.insert_all(jobs), deadline) if jobs else Inserted([])

    async def read(self, operation: str, sql: str, *arguments: bytes | None, extra_time: float = 0.0) -> Reader:
        deadline = time.monotonic() + self._timeout + extra_time
        return self._call(
            operation, lambda table: table.read(operation, sql, *arguments, extra_time=extra_time), deadline
        )

    async def write(self, operation: str, sql: str, *arguments: bytes | None) -> Reader:
        deadline = time.monotonic() + self._timeout
        return self._call(operation, lambda table: table.write(operation, sql, *arguments), deadline)

    def query(self, operation: str, sql: str, parameters: Sequence[bytes | None] | None) -> PGresult:
        """Read other tables of the database, as in `ConnectionPool.run`. It needs no privilege on the job table."""
        run = partial(run_blocking, self._pool.run, operation, sql, parameters)
        return self._pool.call(operation, run, time.monotonic() + self._timeout, cutoff())

    async def announce_rescan(self) -> None:
        with suppress(LeasesError):  # Workers also poll.
            self._call("notify", lambda table: table.announce_rescan(), time.monotonic() + self._timeout)

    async def announce_admitted(self, hints: Collection[str | None]) -> None:
        with suppress(LeasesError):
            self._call("notify", lambda table: table.announce_admitted(hints), time.monotonic() + self._timeout)

    def close(self) -> None:
        self._pool.close()

    def hold_for_fork(self) -> Callable[[], object]:
        return self._pool.check_process

    def _call[T](self, operation: str, start: Callable[[PostgresJobs], Coroutine[Any, Any, T]], deadline: float) -> T:
        def run() -> T:
            return run_blocking(start, self._jobs or run_blocking(self._open))

        return self._pool.call(operation, run, deadline, cutoff())

    async def _open(self) -> PostgresJobs:
        """Create missing tables. Later calls do not, because a restore may be under way. Callers can race here."""
        await self._session.set_up()
        table = await open_jobs(self._session, self._app, create=True)
        assert table is not None
        self._pool.is_open, self._jobs = True, table
        return table

    async def _check_tables(self, connection: Connection) -> None:
        """Notice on a new connection that the tables were migrated, or replaced by some with other hints."""
        if self._jobs is not None:
            hints = Hints(check_format(self.uid, decode_rows(await connection.execute(SELECT_FORMAT, ()))), self._app)
            if hints.survey != self._jobs.hints.survey:
                self._jobs.hints = hints
