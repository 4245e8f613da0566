"""The database file: opening, validation, transactions and checkpoints. Every method blocks."""

from __future__ import annotations

import os.path
import sqlite3
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from leases._errors import NotAStore

from ._error_mapping import is_full
from ._schema import APPLICATION_ID, SCHEMA
from ._transaction import Transaction, check_format

if TYPE_CHECKING:
    from collections.abc import Generator, Sequence

_OLDEST_SQLITE: Final = (3, 25)  # window functions
_MIN_FILE_BYTES: Final = 512
_WAL_BYTES: Final = 4 * 1024**2
_PRAGMAS: Final = (
    "synchronous = FULL",
    "fullfsync = ON",  # On macOS, a plain fsync does not flush the drive's cache.
    "cell_size_check = ON",
    "secure_delete = OFF",  # Some builds zero freed pages by default, which would write each payload twice.
    "temp_store = MEMORY",
    "wal_autocheckpoint = 0",
    f"journal_size_limit = {_WAL_BYTES}",
)


class Database:
    """An open store file, created if it is missing. Nothing here waits for a lock: SQLITE_BUSY is raised instead."""

    def __init__(self, path: Path, uid: str) -> None:
        self._path = path
        self._file, self._wal = bytes(path), bytes(path) + b"-wal"  # Every write checks both.
        self._uid = uid
        self._data_version = 0
        self._check_path()
        with ExitStack() as stack:
            self._connection = self._connect(stack)
            self._initialize()
            self._checkpointer = self._connect(stack)
            self._file_stat, self._wal_stat = os.stat(self._file), os.stat(self._wal)
            self._stack = stack.pop_all()

    def close(self) -> None:
        """Close the file. The last process to do so merges the write-ahead log into it."""
        self._stack.close()

    @contextmanager
    def transaction(self, *, write: bool) -> Generator[Transaction, None, None]:
        """Begin a transaction, and roll it back at the end unless it was committed."""
        with self._begin(write=write):
            yield Transaction(self._connection, self._uid)

    def autocommit(self, sql: str, parameters: Sequence[object]) -> int:
        """Run one statement as its own transaction, and return the number of rows that it changed."""
        return self._connection.execute(sql, parameters).rowcount

    def peek(self) -> Transaction:
        """Read the revision and the next lease expiry in one statement, without keeping a snapshot."""
        return Transaction(self._connection, self._uid)

    def has_changed(self) -> bool:
        """Return whether another connection has committed since the previous call."""
        previous = self._data_version
        self._data_version = int(self._connection.execute("PRAGMA data_version").fetchone()[0])
        return self._data_version != previous

    def prepare_write(self) -> None:
        """Checkpoint if the log is over its limit. Raises NotAStore if a write would go to a deleted file."""
        with suppress(FileNotFoundError):
            wal = os.stat(self._wal)
            if os.path.samestat(wal, self._wal_stat) and os.path.samestat(os.stat(self._file), self._file_stat):
                if wal.st_size > _WAL_BYTES:
                    self.checkpoint()
                return
        raise NotAStore(self._uid, "the file or its write-ahead log was deleted, moved or replaced while open")

    def checkpoint(self) -> None:
        """Copy the write-ahead log into the file, so that the next write can reuse the log from its start.

        SQLite's automatic checkpoints run without the write lock. Other processes can then append faster than a
        checkpoint completes, and the log grows without bound. A connection cannot checkpoint inside its own
        transaction, so one holds the lock while another checkpoints.
        """
        with self._begin(write=True):
            try:
                self._checkpointer.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
            except sqlite3.Error as error:
                if not is_full(error):  # The log may still have room for small writes, such as renewals.
                    raise

    @contextmanager
    def _begin(self, *, write: bool) -> Generator[None, None, None]:
        self._connection.execute("BEGIN IMMEDIATE" if write else "BEGIN")
        try:
            yield
        finally:
            if self._connection.in_transaction:
                self._connection.execute("ROLLBACK")

    def _check_path(self) -> None:
        if sqlite3.sqlite_version_info < _OLDEST_SQLITE:
            raise NotAStore(self._uid, f"SQLite 3.25 or newer is required (found {sqlite3.sqlite_version})")
        if not self._path.parent.is_dir():
            raise NotAStore(self._uid, f"the directory {self._path.parent} does not exist")
        if self._path.exists():
            if not self._path.is_file():
                raise NotAStore(self._uid, "the path is not a regular file")
            if 0 < self._path.stat().st_size < _MIN_FILE_BYTES:  # SQLite would overwrite a one-byte file.
                raise NotAStore(self._uid, "the file is not a database; check the path")

    def _connect(self, stack: ExitStack) -> sqlite3.Connection:
        connection = sqlite3.connect(self._path, timeout=0, isolation_level=None, cached_statements=256)
        stack.enter_context(closing(connection))
        for pragma in _PRAGMAS:
            connection.execute(f"PRAGMA {pragma}").fetchall()
        return connection

    def _initialize(self) -> None:
        execute = self._connection.execute
        with self._begin(write=False):  # Validate first, because setting the journal mode writes to the file.
            needs_schema = self._needs_schema()
        if execute("PRAGMA journal_mode = WAL").fetchall() != [("wal",)]:
            raise NotAStore(self._uid, "the file system does not support write-ahead logging; use a local disk")
        if needs_schema or self.peek().is_new_boot:
            with self._begin(write=True):
                if self._needs_schema():  # Another process may have created it meanwhile.
                    for statement in SCHEMA:
                        execute(statement)
                transaction = Transaction(self._connection, self._uid)
                transaction.resume_leases()
                transaction.commit()

    def _needs_schema(self) -> bool:
        """Return whether the file is empty. Raises if it is neither empty nor a store in a supported format."""
        execute = self._connection.execute
        (application_id,) = execute("PRAGMA application_id").fetchone()
        if application_id == APPLICATION_ID:
            check_format(self._uid, execute("SELECT format FROM meta").fetchone())
            return False
        if application_id or execute("SELECT count(*) FROM sqlite_master").fetchone()[0]:
            raise NotAStore(self._uid, "the database belongs to another application; give Tenure a file of its own")
        return True
