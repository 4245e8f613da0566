"""A process that forks while it has a store open."""

import subprocess
import sys

import trio

from leases import NO_LEASE, open_store

from ._helpers import CHILD, read_lines, sql

PROGRAM = """
import os, sys, threading, trio
from leases import NO_LEASE, NotAStore, open_store
from leases.sqlite._transaction import Transaction

started, forked, stores = threading.Event(), threading.Event(), []

def commit(self, original=Transaction.commit):
    started.set()
    forked.wait()
    original(self)

async def parent():
    async with open_store("sqlite:state.db?timeout=60") as store:
        stores.append(store)
        await store.put("before", b"", lease=NO_LEASE)
        Transaction.commit = commit
        await store.put("during", bytes(1_000_000), lease=NO_LEASE)
        await store.put("after", b"", lease=NO_LEASE)

async def child():
    for attempt in stores[0].status, open_store("sqlite:link").__aenter__:
        try:
            await attempt()
        except NotAStore as error:
            print("forked" in str(error))
    await stores[0].aclose()
    forked.set()
    async with open_store("sqlite:other.db?timeout=60") as store:
        await store.put("child", b"", lease=NO_LEASE)

threading.Thread(target=trio.run, args=[parent]).start()
started.wait()
if os.fork():
    files = [open(name, "rb").read() for name in ("state.db", "state.db-wal", "state.db-shm")]
    sys.stdout.write(f"{os.wait()[1]} ")
    print(files == [open(name, "rb").read() for name in ("state.db", "state.db-wal", "state.db-shm")])
    forked.set()
else:
    trio.run(child)  # It then exits normally, which finalizes the interpreter.
"""


def test_child_is_refused_and_its_exit_leaves_the_store_alone(path):
    path.with_name("link").symlink_to(path)
    output = subprocess.check_output([sys.executable, "-c", PROGRAM], cwd=path.parent, text=True, timeout=60)
    assert output.split() == ["True", "True", "0", "True"]
    assert sql(path, "SELECT key FROM keys") == [(b"after",), (b"before",), (b"during",)]


async def test_child_does_not_keep_the_lock_of_its_killed_parent(url):
    command = [*CHILD, "fork_during_a_write", url]
    process = await trio.lowlevel.open_process(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    async with process.stdin, process.stdout:  # The child exits when its input ends.
        try:
            await read_lines(process, 1)
        finally:
            process.kill()
        await process.wait()
        async with open_store(f"{url}?timeout=10") as store:
            await store.put("a", b"", lease=NO_LEASE)
