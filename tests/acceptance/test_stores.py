"""A pause counts as an outage of SQLite only if the write lock is held."""

import sqlite3
from contextlib import closing

from tests.acceptance import _stores


async def test_sqlite_is_locked_only_while_a_write_is_open(tmp_path, monkeypatch):
    monkeypatch.setattr(_stores, "LONGEST_WRITE", 0.01)
    stores = _stores.Stores(tmp_path)
    assert not await stores.is_sqlite_locked()
    assert not stores.sqlite.exists()
    with closing(sqlite3.connect(stores.sqlite)) as reader:
        reader.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t (x); BEGIN; SELECT * FROM t")
        assert not await stores.is_sqlite_locked()
        async with stores.fault("failed commits", "sqlite"):
            assert await stores.is_sqlite_locked()
        assert not await stores.is_sqlite_locked()
