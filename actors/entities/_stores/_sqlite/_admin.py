"""The `AdminTransaction` on a SQLite file."""

import os.path
import sqlite3
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from typing import Any, Final, final

from leases._sql.sqlite._connection import GuardedConnection
from leases._sql.sqlite._error_mapping import is_locked, store_error
from leases._sql.sqlite._url import SqliteUrl
lazy from actors.entities._stores._protocol import AdminTransaction

from ._schema import read_metadata

_LOCK_RETRY: Final = 0.001  # seconds; shorter than the pause that a busy store leaves for other writers


@contextmanager
def begin(where: str, operation: str, *, write: bool) -> Generator[AdminTransaction | None]:
    """Yield a transaction that commits unless the block raises, or None if there is no entity store."""
    url = SqliteUrl.parse(where)
    uid, committing = f"sqlite:{url.path}", False
    if not os.path.exists(url.path):
        yield None
        return
    try:
        with ExitStack() as stack:
            file = stack.enter_context(closing(_wait(url.timeout, lambda: GuardedConnection(url.path, uid))))
            if _wait(url.timeout, lambda: read_metadata(file.sql)) is None:
                yield None
                return
            if write:
                _wait(url.timeout, lambda: stack.enter_context(file.writing()))
            else:
                file.begin_read()
                stack.callback(file.end_read)
                _wait(url.timeout, lambda: read_metadata(file.sql))  # BEGIN alone takes no read lock.
            yield _Transaction(uid, file.sql)
            committing = write
            _wait(url.timeout, file.sql.commit)
    except (sqlite3.Error, BlockingIOError) as error:
        raise store_error(error, uid, operation, committing=committing and not is_locked(error)) from error


def _wait[T](timeout: float, attempt: Callable[[], T]) -> T:
    deadline = time.monotonic() + timeout
    while True:
        try:
            return attempt()
        except (sqlite3.Error, BlockingIOError) as error:
            if not is_locked(error) or time.monotonic() >= deadline:
                raise
        time.sleep(_LOCK_RETRY)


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

    def limit_time(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        self._connection.set_progress_handler(lambda: time.monotonic() > deadline, 1_000_000)

    def block_writers(self) -> None:
        """Do nothing: a write transaction already holds the file's only write lock."""
