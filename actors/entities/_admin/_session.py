"""Open a validated transaction on a SQLite or PostgreSQL store."""

import tempfile
from collections.abc import Generator
from contextlib import contextmanager
from typing import IO

from actors.entities._partition_map import MAX_KEY_BYTES, encode_text, partition_of
from actors.entities._stores._metadata import SELECT_METADATA, StoreMetadata, check_metadata
from actors.entities._stores._open import entity_backend_of
from lifecycle._util._struct import Struct
lazy from actors.entities._stores._postgres._admin import begin as begin_postgres
lazy from actors.entities._stores._protocol import AdminTransaction
lazy from actors.entities._stores._sqlite._admin import begin as begin_sqlite


class AdminError(Exception):
    """An argument or input file is invalid. Nothing was changed."""


class StoreMissing(AdminError):
    """The file or database has no entity tables."""


class Selection(Struct, frozen=True):
    """One entity, all entities of one type, or all entities."""

    kind: str | None = None
    key: bytes | None = None

    @classmethod
    def of(cls, kind: str | None, key: str | None) -> Selection:
        """Validate and encode command-line arguments."""
        if kind is not None and not is_storable(kind):
            raise AdminError(f"invalid entity type {kind!r}")
        try:
            return cls(kind, None if key is None else encode_text("the key", key, MAX_KEY_BYTES))
        except ValueError as error:
            raise AdminError(str(error)) from None

    @property
    def where(self) -> str:
        """A SQL condition for any table, which takes `parameters`."""
        return ("1 = 1", "kind = ?", "kind = ? AND key = ?")[len(self.parameters)]

    @property
    def parameters(self) -> list[object]:
        return [value for value in (self.kind, self.key) if value is not None]

    def partition(self, partitions: int) -> str:
        """Return the partition of the one selected entity."""
        assert self.kind is not None
        assert self.key is not None
        return partition_of(self.kind, self.key, partitions)


def is_storable(text: str) -> bool:
    """Return whether a SQL text column can hold `text`."""
    return "\0" not in text and text.encode(errors="ignore").decode() == text


def require_sql_store(url: str) -> str:
    """Return the backend of `url`."""
    if (backend := entity_backend_of(url)) == "memory":
        raise AdminError("an embedded store is private to its process; use a sqlite: or postgresql:// URL")
    return backend


def readable(columns: str, metadata: StoreMetadata) -> str:
    """Substitute defaults for the columns that a store of format 1 lacks."""
    return columns.replace("unfinished, scheduled", "0, NULL") if metadata.format == 1 else columns


def open_spool() -> IO[bytes]:
    """Return a temporary file for the output of a transaction, which is in memory while it is small.

    A transaction that waited for a pager or a pipe would make SQLite's log grow, and hold back PostgreSQL's vacuum.
    """
    return tempfile.SpooledTemporaryFile(4 * 1024**2)


@contextmanager
def open_transaction(
    url: str, operation: str, *, write: bool = False, timeout: float | None = None
) -> Generator[tuple[AdminTransaction, StoreMetadata]]:
    """Yield a transaction and the store's metadata. A read sees one snapshot. Creates and migrates nothing.

    `timeout` is the seconds after which a statement is interrupted.
    """
    backend = require_sql_store(url)
    begin = begin_sqlite if backend == "sqlite" else begin_postgres
    with begin(url, operation, write=write) as transaction:
        if transaction is None:
            hint = "the path and its permissions" if backend == "sqlite" else "the database name and search_path"
            raise StoreMissing(f"there is no entity store at this URL; check {hint}")
        if timeout is not None:
            transaction.limit_time(timeout)
        yield transaction, check_metadata(transaction.uid, [*transaction.rows(SELECT_METADATA)], None)
