"""The `AdminTransaction` on a SQLite file."""

from __future__ import annotations

import os.path
import sqlite3
from contextlib import closing, contextmanager
from typing import TYPE_CHECKING, Any, final

from leases.sqlite._error_mapping import store_error
from leases.sqlite._url import SqliteUrl

from ._schema import read_metadata

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator, Sequence

    from actors.entities._stores._protocol import AdminTransaction


@contextmanager
def begin(where: str, operation: str, *, write: bool) -> Generator[AdminTransaction | None]:
    """Yield a transaction that commits unless the block raises, or None if there is no entity store."""
    url = SqliteUrl.parse(where)
    uid, committing = f"sqlite:{url.path}", False
    if not os.path.exists(url.path):
        yield None
        return
    try:
        with closing(sqlite3.connect(url.path, timeout=url.timeout, isolation_level=None)) as connection:
            if read_metadata(connection) is None:
                yield None
                return
            connection.executescript("PRAGMA synchronous = FULL; PRAGMA fullfsync = ON")
            connection.execute("BEGIN IMMEDIATE" if write else "BEGIN")
            try:
                yield _Transaction(uid, connection)
                committing = write
                connection.execute("COMMIT")
            finally:
                connection.rollback()  # Closing would keep the lock for as long as any cursor is referenced.
    except sqlite3.Error as error:
        raise store_error(error, uid, operation, committing=committing) from error


@final
class _Transaction:
    def __init__(self, uid: str, connection: sqlite3.Connection) -> None:
        self.uid = uid
        self._connection = connection

    def execute(self, sql: str, parameters: Sequence[object] = ()) -> int:
        return self._connection.execute(sql, parameters).rowcount

    def rows(self, sql: str, parameters: Sequence[object] = ()) -> Iterator[tuple[Any, ...]]:
        return self._connection.execute(sql, parameters)

    def insert(self, table: str, columns: str, rows: Sequence[Sequence[object]]) -> bool:
        try:
            self._connection.executemany(
                f"INSERT INTO {table} ({columns}) VALUES (?{', ?' * columns.count(',')})", rows
            )
        except sqlite3.IntegrityError:
            return False
        return True

    def block_writers(self) -> None:
        """Do nothing: a write transaction already holds the file's only write lock."""
