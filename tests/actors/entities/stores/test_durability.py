"""Settings, locks and fsyncs that matter only in a power loss or a race between processes."""

import sqlite3
import time
from contextlib import closing
from functools import partial

import psycopg
import pytest
import trio

from actors.cli import main
from actors.entities._stores._open import open_entity_store
from leases import StoreError
from tests._fsyncs import record_fsyncs
from tests._postgres import sql
from tests.actors.entities.stores._data import ALICE, acquire, put, read, sample, write
from tools.conformance import ROOT

SQLITE_FULL = 2


def test_sqlite_connections_fsync_every_commit(tmp_path, monkeypatch):
    url, settings = f"sqlite:{tmp_path}/shop.db?timeout=60", set()

    class Connection(sqlite3.Connection):
        def __init__(self, *args, **options):
            super().__init__(*args, **options)
            self.execute("PRAGMA synchronous = NORMAL")  # The default depends on how SQLite was built.

        def close(self):
            settings.add(tuple(self.execute(f"PRAGMA {name}").fetchone()[0] for name in ("synchronous", "fullfsync")))
            super().close()

    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Connection))
    trio.run(write, url, sample(8))
    assert main(["entities", "redrive", url]) == 0
    assert settings == {(SQLITE_FULL, True)}


def test_entity_export_is_fsynced(tmp_path, monkeypatch):
    url, file = f"sqlite:{tmp_path}/shop.db?timeout=60", tmp_path / "export.jsonl"
    trio.run(write, url, sample(8))
    durable = record_fsyncs(monkeypatch)
    assert main(["entities", "export", url, str(file)]) == 0
    assert durable(file) == file.read_bytes()


def test_postgres_commands_commit_synchronously_whatever_the_default(postgres_url):
    trio.run(write, postgres_url, sample(8))
    database = postgres_url.partition("?")[0].rpartition("/")[2]
    sql(
        postgres_url,
        f"""ALTER DATABASE {database} SET synchronous_commit = off;
        CREATE TABLE seen (setting text);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
            $$ BEGIN INSERT INTO seen VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$;
        CREATE TRIGGER note AFTER UPDATE ON tenure_entity_messages EXECUTE FUNCTION note()""",
    )
    assert main(["entities", "redrive", postgres_url]) == 0
    assert sql(postgres_url, "SELECT setting FROM seen") == [("on",)]


async def assert_blocks_acquire(url, function, *args):
    """Stall a write in the middle of its transaction, and check that no partition can be acquired meanwhile."""
    plain_url = url.partition("?")[0]
    waiting = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    async with open_entity_store(f"{plain_url}?timeout=0.1", 8) as successor, trio.open_nursery() as nursery:
        with closing(psycopg.connect(plain_url)) as blocker:
            blocker.execute("INSERT INTO tenure_entity_states VALUES (%s, %s, 1, '')", ALICE)
            nursery.start_soon(function, *args)
            deadline = time.monotonic() + 60
            while not await trio.to_thread.run_sync(sql, url, waiting):
                assert time.monotonic() < deadline
            with pytest.raises(StoreError, match="lock"):
                await acquire(successor, ["Cart/0"])


@pytest.mark.parametrize("value", [b"tea", b"tea" * 1000], ids=["statement", "procedure"])
async def test_no_partition_is_acquired_between_an_epoch_check_and_its_commit(postgres_url, mock_clock, value):
    async with open_entity_store(postgres_url, 8) as store:
        await assert_blocks_acquire(postgres_url, store.commit, await acquire(store, ["Cart/0"]), put(value))
        assert await read(store) == value


async def test_no_partition_is_acquired_during_an_import(postgres_url, mock_clock):
    """Its owner would load empty states, and later write them over the imported ones."""
    command = ["entities", "import", postgres_url, str(ROOT / "tests/formats/entities-1/export.jsonl")]
    async with open_entity_store(postgres_url, 8) as store:
        await assert_blocks_acquire(postgres_url, trio.to_thread.run_sync, main, command)
        assert await read(store) is not None
