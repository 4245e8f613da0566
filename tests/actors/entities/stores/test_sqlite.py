"""SQLite: sharing the file, migration, and unusable files."""

import shutil
import sqlite3
import sys
import threading
from contextlib import AsyncExitStack, closing

import pytest
import trio
import trio.testing

from actors import InvalidSetting
from actors.entities._stores._open import open_entity_store
from leases import NO_LEASE, NewerFormat, NotAStore, StoreFull, StoreUnavailable, open_store
from tests._subprocess import running
from tests.actors.entities.stores._data import acquire, assert_holds_sample, batch, put, read, sample, write
from tools.conformance import ROOT


@pytest.fixture
def path(tmp_path):
    return tmp_path / "shop.db"


@pytest.fixture
def url(path):
    return f"sqlite:{path}?timeout=60"


@pytest.mark.parametrize("entities_first", [True, False])
async def test_one_file_holds_entities_and_leases(url, entities_first):
    if entities_first:
        await write(url, batch())
    async with open_store(url) as keys:
        await keys.put("a", b"1", lease=NO_LEASE)
        await write(url, sample(8))
        await keys.put("b", b"2", lease=NO_LEASE)
    await assert_holds_sample(url)
    async with open_store(url) as keys:
        assert [(await keys.get(key)).value for key in "ab"] == [b"1", b"2"]


WORKER = """
import sys, trio
from actors.entities._stores._sqlite._store import open_sqlite
from tests.actors.entities.stores._data import acquire, put

async def main(url, name):
    async with open_sqlite(url, 8) as store:
        await store.commit(await acquire(store, [name]), put(store.id.encode(), (name, b"")))
        print(end="c", flush=True)
        await trio.sleep_forever()

print(end="r", flush=True)
input()
trio.run(main, *sys.argv[1:])
"""


@pytest.mark.system
async def test_processes_start_at_once_and_their_commits_survive_a_kill(url):
    async with AsyncExitStack() as stack:
        workers = [await stack.enter_async_context(running([sys.executable, "-c", WORKER, url, n])) for n in "ABC"]
        assert [await worker.stdout.receive_some(1) for worker in workers] == [b"r"] * 3
        for worker in workers:
            await worker.stdin.send_all(b"\n")
        assert [await worker.stdout.receive_some(1) for worker in workers] == [b"c"] * 3
    async with open_entity_store(url, 8) as store:
        assert [await read(store, (name, b"")) for name in "ABC"] == [store.id.encode()] * 3


def test_a_running_process_of_format_1_is_fenced_with_a_clear_error(path, url):
    shutil.copy(ROOT / "tests/formats/entities-1/shop.db", path)
    epochs = "SELECT name, epoch FROM tenure_entity_partitions"
    insert = "INSERT INTO tenure_entity_partitions VALUES (?, 1)"
    with closing(sqlite3.connect(path)) as old:
        before = old.execute(epochs).fetchall()
        trio.run(assert_holds_sample, url)
        assert set(before).isdisjoint(old.execute(epochs))
        for name in before[0][0], "New/0":
            with pytest.raises(sqlite3.Error, match="upgraded this entity store to format 2; stop this process"):
                old.execute(f"{insert} ON CONFLICT (name) DO UPDATE SET epoch = epoch + 1", [name])


async def test_a_running_process_notices_a_newer_format(path, url):
    async with open_entity_store(url, 8) as store:
        with closing(sqlite3.connect(path)) as newer:
            newer.executescript("UPDATE tenure_entity_meta SET format = 3; DROP TABLE tenure_entity_hosts")
        with pytest.raises(NewerFormat):
            await acquire(store, ["Cart/0"])


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ("UPDATE tenure_entity_meta SET partitions = 9", InvalidSetting),
        ("UPDATE tenure_entity_meta SET hash = 'crc32'", InvalidSetting),
        ("UPDATE tenure_entity_meta SET format = 3; ALTER TABLE tenure_entity_meta ADD extra", NewerFormat),
        ("DELETE FROM tenure_entity_meta", NotAStore),
        ("PRAGMA application_id = 7", NotAStore),
        (None, NotAStore),
    ],
)
async def test_an_unusable_file_is_not_modified(path, url, change, error):
    await write(url, sample(8))
    if change is None:
        path.write_bytes(path.read_bytes()[:10_000])
    else:
        with closing(sqlite3.connect(path)) as connection:
            connection.executescript(change)
    before = path.read_bytes()
    with pytest.raises(error, match=r"shop\.db"):
        await write(url, put(b"new"))
    assert path.read_bytes() == before


@pytest.mark.parametrize("partitions", [1, 8], ids=["statement", "transaction"])
async def test_a_held_write_lock_fails_only_writes(path, url, mock_clock, partitions):
    async def commit():
        with pytest.raises(StoreUnavailable, match="may be paused"):
            await store.commit(epochs, put(b"new"))

    epochs = await write(url, put(b"old"), partitions)
    async with open_entity_store(url, partitions) as store:
        with closing(sqlite3.connect(path)) as holder:
            holder.execute("BEGIN IMMEDIATE")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(commit)
                await trio.testing.wait_all_tasks_blocked()
                for _ in range(3):  # By the third read, the worker has found the lock taken.
                    assert not await store.commit(epochs, batch())
                mock_clock.jump(61)
        await acquire(store, ["Cart/0"])
        assert await read(store) == b"old"


@pytest.mark.parametrize("partitions", [1, 8], ids=["statement", "transaction"])
async def test_a_full_file_rejects_the_batch_and_recovers(url, partitions):
    epochs = await write(url, put(b"old"), partitions)
    async with open_entity_store(url, partitions) as store:
        await store._file.run_sql_("limit", lambda db: db.execute("PRAGMA max_page_count = 50").fetchall())
        with pytest.raises(StoreFull, match="free disk space"):
            await store.commit(epochs, put(bytes(1_000_000)))
        assert await read(store) == b"old"
        assert not await store.commit(epochs, put(b"new"))


async def test_the_end_of_a_cancelled_call_does_not_complete_the_next(url):
    started, gate, results = threading.Semaphore(0), threading.Semaphore(0), []

    def blocked(_connection, value):
        started.release()
        gate.acquire(timeout=60)
        return value

    async def call(value):
        results.append(await store.run_sql_("test", blocked, value))

    async with open_store(url) as store:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(call, "cancelled")
            await trio.to_thread.run_sync(started.acquire)
            nursery.cancel_scope.cancel()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(call, "next")
            gate.release()
            await trio.to_thread.run_sync(started.acquire)
            await trio.testing.wait_all_tasks_blocked()
            gate.release()
    assert results == ["next"]
