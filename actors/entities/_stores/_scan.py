"""Read the states of one entity type in the order of their keys, a page at a time.

Keys are bytes in every store, so a prefix is a range of the primary key, whatever the database's collation is.
"""

from collections.abc import Iterable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Final, cast
lazy from sqlite3 import Connection

from leases._sql.postgres._binary import decode_rows
from leases._sql.postgres._settings import SET_PLANNER
from lifecycle._util._parse import is_postgres_url
from lifecycle._util._struct import Struct
lazy from actors._jobs.table._blocking import BlockingStore
lazy from actors._jobs.table._postgres._blocking import BlockingPostgres
lazy from actors._jobs.table._sqlite._blocking import BlockingSqlite
lazy from actors._jobs.table._sqlite._transaction import JobTransaction

from ._metadata import SELECT_METADATA, check_metadata
from ._sqlite._schema import read_metadata

type Row = tuple[bytes, int, bytes]
"""An entity's key, and the version and the data of its state."""

PAGE_ROWS: Final = 1000
PAGE_BYTES: Final = 4_000_000
"""A page also ends with the state that brings it to this size."""

_IS_UNUSED: Final = """SELECT count(*) WHERE current_schema() IS NOT NULL
    AND to_regclass('tenure_entity_meta') IS NULL AND to_regclass('tenure_entity_states') IS NULL"""
"""A role that may use no schema sees no tables either, but must get an error."""


class KeyRange(Struct, frozen=True):
    """The keys of one entity type from `start` to before `end`."""

    kind: str
    start: bytes
    end: bytes


def is_full(page: list[Row]) -> bool:
    """Return whether the range may have more rows than this page."""
    return len(page) >= PAGE_ROWS or sum(len(data) for _, _, data in page) >= PAGE_BYTES


def first_page(rows: Iterable[Row]) -> list[Row]:
    """Take rows until they have `PAGE_BYTES`."""
    page: list[Row] = []
    size = 0
    for row in rows:
        page.append(row)
        if (size := size + len(row[2])) >= PAGE_BYTES:
            break
    return page


def _select(kind: str, start: str, end: str) -> str:
    return f"""SELECT key, version, data FROM tenure_entity_states
        WHERE kind = {kind} AND key >= {start} AND key < {end} ORDER BY key LIMIT {PAGE_ROWS}"""


def scan_sqlite(connection: Connection, keys: KeyRange) -> list[Row]:
    """Return a page of a SQLite store."""
    with closing(connection.execute(_select("?", "?", "?"), (keys.kind, keys.start, keys.end))) as rows:
        return first_page(rows)


def postgres_script(keys: KeyRange) -> str:
    """Return a script whose result is a page in binary format.

    Without the settings, a table whose statistics are out of date would be sorted for each page. A stored function
    could also have them, but a role with only data privileges could not create it.
    """
    kind, start, end = (f"decode('{value.hex()}', 'hex')" for value in (keys.kind.encode(), keys.start, keys.end))
    return f"""DO $$ BEGIN
            IF pg_is_in_recovery() THEN
                RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
            END IF;
            PERFORM {SET_PLANNER};
        END $$;
        DECLARE page BINARY NO SCROLL CURSOR FOR SELECT key, version, data FROM (
            SELECT *, sum(length(data)) OVER (ORDER BY key ROWS UNBOUNDED PRECEDING) - length(data) AS earlier_bytes
            FROM ({_select(f"convert_from({kind}, 'UTF8')", start, end)}) candidates
        ) sized WHERE earlier_bytes < {PAGE_BYTES} ORDER BY key;
        FETCH ALL page"""


async def scan_on_demand(url: str, store: BlockingStore, keys: KeyRange) -> list[Row]:
    """Return a page through the connections of a process that does not run its app. It blocks. Raises `StoreError`.

    The first host creates the entity tables. Until then, there are no entities, and this creates nothing.
    """
    if is_postgres_url(url):
        query = partial(cast("BlockingPostgres", store).query, "list entities")
        if decode_rows(query(_IS_UNUSED, ())) == [(1,)]:
            return []
        check_metadata(store.uid, decode_rows(query(SELECT_METADATA, ())), None)
        return decode_rows(query(postgres_script(keys), None))
    if _is_new_file(Path(store.uid.removeprefix("sqlite:"))):
        return []
    return await cast("BlockingSqlite", store).read("list entities", _scan_checked, store.uid, keys)


def _is_new_file(path: Path) -> bool:
    """Without its directory, no host could create it either, so reading it must report that error."""
    return path.parent.is_dir() and not path.exists()


def _scan_checked(transaction: JobTransaction, uid: str, keys: KeyRange) -> list[Row]:
    if (metadata := read_metadata(transaction.connection)) is None:
        return []
    check_metadata(uid, metadata, None)
    return scan_sqlite(transaction.connection, keys)
