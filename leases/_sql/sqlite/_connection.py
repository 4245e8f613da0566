"""A connection whose transactions stay isolated when the process reads, copies or forks with its own files open."""

import errno
import sqlite3
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import cache
from itertools import chain
from pathlib import Path
from typing import Any, Final

from leases._errors import NotAStore

from ._descriptors import create, has_ofd_locks
from ._fork import fork_guard
from ._locks import FileLocks

type SqlParameters = Sequence[object] | Mapping[str, object]

_MAX_ROWS: Final = 256 if sqlite3.sqlite_version_info >= (3, 32) else 64  # Older versions allow 999 parameters.


class GuardedConnection:
    """Opens a file, and creates it if it is missing. Nothing waits for a lock: see `is_locked`.

    `prepare` may set the journal mode. Only a file with a write-ahead log gets locks in addition to SQLite's.
    """

    def __init__(self, path: Path, uid: str, prepare: Callable[[sqlite3.Connection], object] = lambda _: None) -> None:
        self._path = path
        with ExitStack() as self._stack:
            self._stack.enter_context(fork_guard(self, path, uid))
            create(str(path))
            self._locks = locks = _file_locks(path)
            if locks:
                self._stack.callback(locks.end_close)
                if not locks.begin_open():
                    problem = "the file, its -wal or its -shm was deleted or replaced while open; stop all processes"
                    raise NotAStore(uid, f"{problem} that use it, then start them again")
            self.sql: sqlite3.Connection = self.connect()
            if locks:
                self._stack.callback(locks.begin_close, self.sql)
            prepare(self.sql)
            self.sql.execute("SELECT 1 FROM sqlite_master LIMIT 1").fetchall()  # The first read opens the log.
            if locks:
                locks.end_open(has_log=self.sql.execute("PRAGMA journal_mode").fetchall() == [("wal",)])
            self._stack = self._stack.pop_all()

    def connect(self) -> sqlite3.Connection:
        """Open a plain connection to the file, which is closed with this one.

        Write a bound limit as `LIMIT +?`. Without the sign, SQLite compiles the statement again for each new value,
        which can take longer than running it.
        """
        connection = sqlite3.connect(
            self._path, timeout=0, isolation_level=None, cached_statements=256, check_same_thread=False
        )
        self._stack.enter_context(closing(connection))
        connection.execute("PRAGMA synchronous = FULL")
        connection.execute("PRAGMA fullfsync = ON")  # On macOS, a plain fsync does not flush the drive's cache.
        return connection

    def close(self) -> None:
        """Close the file. The last process to do so merges the write-ahead log into it."""
        self._stack.close()

    def try_autocommit(self, sql: str, parameters: SqlParameters) -> int | None:
        """Run a statement faster than `writing` can, and return its row count. Return None if that is unsafe."""
        locks = self._locks
        if locks is None:
            return self.sql.execute(sql, parameters).rowcount
        locks.exclude_tenure_writers()
        try:
            return None if locks.has_other_programs() else self.sql.execute(sql, parameters).rowcount
        finally:
            locks.end_write()

    @contextmanager
    def writing(self) -> Generator[None]:
        """Hold the write lock in a transaction, which is rolled back at the end unless it was committed."""
        locks = self._locks
        try:
            if locks:
                locks.exclude_tenure_writers()
                locks.before_begin()
            self.sql.execute("BEGIN IMMEDIATE")
            if locks:
                locks.exclude_all_writers()
            yield
        finally:
            try:
                if self.sql.in_transaction:
                    self.sql.rollback()
            finally:
                if locks:
                    locks.end_write()

    def has_tenure_writer(self) -> bool:
        """Return whether a write would find the file locked by another Tenure connection."""
        return self._locks is not None and self._locks.has_tenure_writer()

    def signal_commit(self) -> None:
        """Tell the watches of other connections that keys have changed."""
        if self._locks:
            self._locks.signal_commit()

    def begin_read(self) -> None:
        """Begin a read transaction. Its results and errors count only once `end_read` has returned."""
        if self._locks:
            self._locks.before_begin()
        self.sql.execute("BEGIN")

    def end_read(self) -> None:
        """End a read. Raises an error for which `is_locked` is true if the snapshot may have been invalid."""
        if self.sql.in_transaction:
            self.sql.execute("ROLLBACK")
        if self._locks:
            self._locks.verify_read()


def _file_locks(path: Path) -> FileLocks | None:
    try:
        return FileLocks(str(path)) if has_ofd_locks() else None
    except OSError as error:
        if error.errno in (errno.EACCES, errno.EPERM, errno.EROFS):  # SQLite may still be able to read the file.
            return None
        raise


def execute_rows(connection: sqlite3.Connection, template: str, rows: Sequence[tuple[Any, ...]]) -> list[Any]:
    """Run a statement for many rows at a time, for which it has `{}`, and return all result rows.

    `executemany` would release the GIL for each row, and a busy event loop takes 5 ms to yield it again. Row counts
    are powers of two so that the prepared statements fit in the connection's cache.
    """
    results: list[Any] = []
    start = 0
    while remaining := len(rows) - start:
        count = min(1 << remaining.bit_length() - 1, _MAX_ROWS)
        parameters = rows[start] if count == 1 else [*chain.from_iterable(rows[start : start + count])]
        results += connection.execute(with_rows(template, count, len(rows[0])), parameters).fetchall()
        start += count
    return results


@cache
def with_rows(template: str, rows: int, columns: int) -> str:
    """Return a statement that has the placeholders of `rows` rows instead of `{}`."""
    return template.format(",".join([f"({','.join('?' * columns)})"] * rows))
