"""A process that reads its own files, and so loses its POSIX locks at the worst moments."""

import fcntl
import os
import sqlite3
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager
from functools import partial

import pytest

from leases import NO_LEASE, open_store
from leases._sql.sqlite import _locks
from leases._sql.sqlite._locks import FileLocks

from ._helpers import CHILD, sql

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs open file description locks")

LOCKED = "database is locked"
PROGRAM = """
import sqlite3, sys
connection = sqlite3.connect(sys.argv[1], timeout=0, isolation_level=None)
for line in sys.stdin:
    try:
        connection.executescript(line)
        print("ok", flush=True)
    except sqlite3.Error as error:
        print(error, flush=True)
connection.close()
"""


@contextmanager
def other_program(path):
    """Yield a function that runs SQL in a process with only SQLite's locks, such as the shell or an older release."""

    def run(script):
        print(script, file=process.stdin, flush=True)
        return process.stdout.readline().strip()

    command = [sys.executable, "-S", "-c", PROGRAM, path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert run("SELECT * FROM meta") == "ok"
        yield run


def read_own_files(path):
    for file in path.parent.iterdir():
        file.read_bytes()


def open_files():
    return [os.path.realpath(f"/proc/self/fd/{name}") for name in os.listdir("/proc/self/fd")]


@pytest.fixture
async def store(url, path):
    async with open_store(f"{url}?timeout=60") as store:
        sql(path, "CREATE TABLE a AS SELECT 0 AS n")
        sql(path, "CREATE TABLE b AS SELECT 0 AS n")
        yield store


async def write_calling(store, function, *, single_statement=True):
    await store.run_sql_("define", lambda connection: connection.create_function("f", 0, function))
    if single_statement:
        await store.write_sql_("write", "UPDATE a SET n = f()", ())
    else:
        await store.run_sql_("write", lambda connection: connection.execute("UPDATE a SET n = f()"), write=True)


async def test_another_program_neither_deletes_the_log_nor_rebuilds_its_index(store, url, path):
    async with open_store(url):  # Closing a second store must not release the locks of the first.
        pass
    with path.with_name("state.db-shm").open("r+b") as index:
        os.pwrite(index.fileno(), b"kept", 120)  # SQLite only locks these bytes.
    read_own_files(path)
    with other_program(path):
        assert path.with_name("state.db-shm").read_bytes()[120:124] == b"kept"
    await store.put("a", b"", lease=NO_LEASE)


@pytest.mark.parametrize("single_statement", [False, True])
async def test_write_excludes_other_programs(store, path, single_statement):
    def interfere():
        read_own_files(path)
        return run("UPDATE b SET n = 1")

    with other_program(path) as run:
        await write_calling(store, interfere, single_statement=single_statement)
        assert run("UPDATE b SET n = n + 2") == "ok"
    assert sql(path, "SELECT * FROM a, b") == [(LOCKED, 2)]


async def test_single_statement_excludes_other_stores(store, url, path):
    def interfere():
        read_own_files(path)
        return subprocess.check_output([*CHILD, "put_once", url], text=True)

    await write_calling(store, interfere)
    assert sql(path, "SELECT * FROM a") == [("locked\n",)]


async def test_write_starts_again_if_it_lost_the_lock_before_securing_it(store, path, monkeypatch):
    def exclude_all_writers(self, original=FileLocks.exclude_all_writers):
        read_own_files(path)  # Every time, which must not starve the write.
        if not results:
            results.append(run("UPDATE a SET n = n + 1"))
        original(self)

    results = []
    monkeypatch.setattr(FileLocks, "exclude_all_writers", exclude_all_writers)
    with other_program(path) as run:
        await store.write_sql_("write", "UPDATE a SET n = n + 1", ())
    assert (results, sql(path, "SELECT * FROM a")) == (["ok"], [(2,)])


async def test_read_starts_again_if_its_snapshot_was_overwritten(store, path):
    def read(connection):
        [first] = connection.execute("SELECT n FROM a")
        read_own_files(path)
        if first == (0,):
            run("UPDATE a SET n = 1; UPDATE b SET n = 1; PRAGMA wal_checkpoint")
        return [first, *connection.execute("SELECT n FROM b")]

    with other_program(path) as run:
        run("PRAGMA wal_checkpoint(TRUNCATE)")
        assert await store.run_sql_("read", read) == [(1,), (1,)]


async def test_the_last_store_to_close_leaves_one_file(url, path):
    async with open_store(url) as last:
        async with open_store(url) as first:
            await first.put("a", b"", lease=NO_LEASE)
        await last.put("b", b"", lease=NO_LEASE)
    assert os.listdir(path.parent) == ["state.db"]
    moved = path.rename(path.with_name("moved.db"))
    async with open_store(f"sqlite:{moved}") as store:
        assert await store.count("") == 2


async def test_no_program_writes_to_a_log_that_is_being_deleted(url, path, monkeypatch):
    class Connection(sqlite3.Connection):
        def close(self):
            read_own_files(path)
            command = [sys.executable, "-S", "-c", PROGRAM, path]
            results.append(subprocess.check_output(command, input="PRAGMA user_version = 1", text=True).strip())
            super().close()

    results = []
    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Connection))
    async with open_store(f"{url}?timeout=60"):
        pass
    assert (results[-1], os.listdir(path.parent)) == (LOCKED, ["state.db"])


async def test_log_is_kept_if_a_program_opens_the_file_while_the_lock_is_replaced(store, path, monkeypatch):
    def interfere(descriptor, command, argument):
        result = fcntl.fcntl(descriptor, command, argument)
        if argument == _locks.byte_range(fcntl.F_UNLCK, *_locks._EXCLUSIVE_RANGE):
            programs.append(stack.enter_context(other_program(path)))
        return result

    programs = []
    monkeypatch.setattr(_locks, "fcntl", interfere)
    with ExitStack() as stack:
        await store.aclose()
        assert programs[0]("UPDATE a SET n = 1") == "ok"
        assert sql(path, "SELECT * FROM a") == [(1,)]
        assert path.with_name("state.db-wal").exists()


async def test_closing_a_store_keeps_the_locks_of_the_applications_connection(store, url, path):
    with closing(sqlite3.connect(path)) as connection, other_program(path) as run:
        connection.execute("BEGIN IMMEDIATE")
        await store.aclose()
        assert run("UPDATE a SET n = 1") == LOCKED
    async with open_store(url):
        pass
    assert os.listdir(path.parent) == ["state.db"]
    assert not [target for target in open_files() if target.startswith(str(path))]


async def test_store_works_without_open_file_description_locks(url, monkeypatch):
    monkeypatch.delattr(fcntl, "F_OFD_SETLK")
    async with open_store(url) as store:
        await store.put("a", b"", lease=NO_LEASE)
        assert await store.write_sql_("write", "UPDATE meta SET format = format", ()) == await store.count("") == 1
