"""The `AdminTransaction` on PostgreSQL, with psycopg's blocking API."""

from collections.abc import Generator, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from itertools import count
from math import ceil
from typing import Any, final

import psycopg
import trio
from psycopg.rows import tuple_row
lazy from psycopg.pq.abc import PGconn

from leases._sql.postgres._connect import connect
from leases._sql.postgres._connection import note_warning
from leases._sql.postgres._error_mapping import READ_ONLY, StatementFailed, statement_error
from leases._sql.postgres._settings import script_settings
from leases._sql.postgres._url import PostgresUrl
lazy from actors.entities._stores._protocol import AdminTransaction

from ._schema import HAS_SCHEMA


@contextmanager
def begin(where: str, operation: str, *, write: bool) -> Generator[AdminTransaction | None]:
    """Yield a transaction that commits unless the block raises, or None if there is no entity store."""
    url = PostgresUrl.parse(where)
    session = trio.run(connect, url, operation)
    transaction, committing = _Transaction(url.uid, session.pgconn), False
    mode = "READ COMMITTED" if write else "REPEATABLE READ READ ONLY"
    try:
        with closing(session):
            transaction.execute(f"BEGIN; {script_settings(url.timeout, mode)}")
            # Otherwise psycopg doubles the backslash of each `bytea` value in a COPY, which stores other bytes.
            transaction.execute("SET LOCAL standard_conforming_strings = on")
            # A suspended command must not keep partitions locked. A reader holds no lock that a commit needs.
            idle_timeout = ceil(url.timeout * 1000) if write else 0
            transaction.execute(f"SET LOCAL idle_in_transaction_session_timeout = {idle_timeout}")
            if transaction.execute("SELECT WHERE pg_is_in_recovery()"):
                raise StatementFailed(READ_ONLY)
            yield transaction if transaction.execute(HAS_SCHEMA) else None
            committing = write
            transaction.commit(write=write)
    except StatementFailed as failure:
        raise statement_error(url, operation, failure, write_sent=committing) from None
    except psycopg.Error as error:
        sqlstate = error.sqlstate if error.diag.severity_nonlocalized == "ERROR" else None
        failed = StatementFailed(error.diag.message_primary or str(error), sqlstate or "")
        raise statement_error(url, operation, failed, write_sent=committing) from None


@final
class _Transaction:
    def __init__(self, uid: str, pgconn: PGconn) -> None:
        self.uid = uid
        self._connection = psycopg.Connection(pgconn, tuple_row)
        self._connection.autocommit = True
        self._connection.prepare_threshold = None
        self._cursors = count()

    def commit(self, *, write: bool) -> None:
        warnings: list[str] = []
        self._connection.pgconn.notice_handler = partial(note_warning, warnings)
        self.execute("COMMIT")
        if write and warnings:
            raise StatementFailed(warnings[0])

    def execute(self, sql: str, parameters: Sequence[object] = ()) -> int:
        return self._connection.execute(sql.replace("?", "%s").encode(), parameters).rowcount

    def rows(self, sql: str, parameters: Sequence[object] = ()) -> Iterator[tuple[Any, ...]]:
        with self._connection.cursor(f"rows_{next(self._cursors)}", binary=True) as cursor:
            yield from cursor.execute(sql.replace("?", "%s").encode(), parameters)

    def insert(self, table: str, columns: str, rows: Sequence[Sequence[object]]) -> bool:
        try:
            with self._connection.cursor().copy(f"COPY {table} ({columns}) FROM STDIN".encode()) as copy:
                for row in rows:
                    copy.write_row(row)
        except psycopg.errors.UniqueViolation:
            return False
        return True

    def limit_time(self, seconds: float) -> None:
        self.execute(f"SET LOCAL statement_timeout = {ceil(seconds * 1000)}")

    def block_writers(self) -> None:
        self.execute("LOCK TABLE tenure_entity_partitions IN EXCLUSIVE MODE")
