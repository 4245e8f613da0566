"""The `AdminTransaction` on PostgreSQL, with psycopg's blocking API."""

from __future__ import annotations

from contextlib import closing, contextmanager
from itertools import count
from math import ceil
from typing import TYPE_CHECKING, Any, final

import psycopg
import trio
from psycopg.conninfo import make_conninfo

from ._error_mapping import StatementFailed, connect_error, statement_error
from ._schema import HAS_SCHEMA, session_script
from ._url import PostgresUrl

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator, Sequence

    from actors.entities._stores._protocol import AdminTransaction


@contextmanager
def begin(where: str, operation: str, *, write: bool) -> Generator[AdminTransaction | None]:
    """Yield a transaction that commits unless the block raises, or None if there is no entity store."""
    url = PostgresUrl.parse(where)
    parameters = trio.run(url.parameters) | {"connect_timeout": str(ceil(url.timeout))}
    try:
        connection = psycopg.connect(make_conninfo("", **parameters), autocommit=True)
    except (psycopg.Error, UnicodeError) as error:
        raise connect_error(url, operation, str(error)) from None
    transaction, committing = _Transaction(url.uid, connection), False
    try:
        with closing(connection):
            transaction.execute(session_script(url.timeout))
            # A suspended command must not keep partitions locked, but a reader may wait for a pager indefinitely.
            transaction.execute(f"SET idle_in_transaction_session_timeout = {ceil(url.timeout * 1000) if write else 0}")
            transaction.execute("BEGIN" if write else "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
            yield transaction if transaction.execute(HAS_SCHEMA) else None
            committing = write
            transaction.execute("COMMIT")
    except psycopg.Error as error:
        sqlstate = error.sqlstate if error.diag.severity_nonlocalized == "ERROR" else None
        failure = StatementFailed(error.diag.message_primary or str(error), sqlstate or "")
        raise statement_error(url, operation, failure, write_sent=committing) from None


@final
class _Transaction:
    def __init__(self, uid: str, connection: psycopg.Connection) -> None:
        self.uid = uid
        self._connection = connection
        self._cursors = count()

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

    def block_writers(self) -> None:
        self.execute("LOCK TABLE tenure_entity_partitions IN EXCLUSIVE MODE")
