"""Programs that the tests run in other processes: `python _child.py FUNCTION ARGUMENT...`."""

import itertools
import math
import os
import resource
import signal
import sys
from contextlib import suppress
from pathlib import Path

import trio

from leases import NO_LEASE, Compare, OutcomeUnknown, Put, StoreFull, StoreUnavailable, open_payloads, open_store
from leases.sqlite._transaction import Transaction


def report(text):
    os.write(1, f"{text}\n".encode())


async def increment(url):
    """Increment a counter by compare-and-swap, and add an entry for each value in the same transaction."""
    async with open_store(url) as store:
        while True:
            item = await store.get("counter")
            number = int(item.value) + 1 if item else 1
            puts = [Put("counter", b"%d" % number, lease=0), Put(f"entry/{number:08}", bytes(50_000), lease=0)]
            if (
                await store.transact([Compare.unmodified("counter", item.mod_revision if item else 0)], puts)
            ).succeeded:
                report(number)
                await trio.sleep(0.001)


async def produce(url, name):
    from actors.mq import open_channels

    async def put_forever():
        for number in numbers:
            await jobs.put(f"{name}{number}".encode().ljust(number % 7 * 2000))
            report(f"{name}{number}")

    numbers = itertools.count()
    async with open_channels(url) as kv, kv.producer("jobs", retention=math.inf) as jobs, trio.open_nursery() as tasks:
        for _ in range(4):
            tasks.start_soon(put_forever)


async def hold_lease(url):
    async with open_store(url) as store:
        lease = await store.grant(2)
        report(await store.put("holder", b"", lease=lease.id))
        while True:
            await store.keep_alive([lease.id])
            await trio.sleep(0.2)


async def pause_before_commit(url):
    def commit(self, original=Transaction.commit):
        signal.raise_signal(signal.SIGSTOP)
        original(self)

    async with open_store(f"{url}?timeout=100") as store:
        Transaction.commit = commit
        await store.put("paused", b"", lease=NO_LEASE)


async def put_once(url):
    async with open_store(f"{url}?timeout=60") as store:
        with trio.move_on_after(0.2) as scope:
            await store.put("child", b"", lease=NO_LEASE)
        report("locked" if scope.cancelled_caught else "written")


async def fork_during_a_write(url):
    """Fork a child that outlives this process, and stop while holding the write lock."""

    def commit(_self):
        if not os.fork():
            os.closerange(1, 3)
            os.read(0, 1)
            os._exit(0)
        report("forked")
        signal.pause()

    async with open_store(f"{url}?timeout=100") as store:
        Transaction.commit = commit
        await store.put("never", b"", lease=NO_LEASE)


async def _fill_and_recover(url, errors, make_room):
    async with open_store(url) as store:
        accepted = []
        with suppress(*errors):
            for number in range(1000):
                await store.put(f"{number:04}", bytes([number]) * 50_000, lease=NO_LEASE)
                accepted.append(bytes([number]) * 50_000)
        assert 0 < len(accepted) < 100
        assert [item.value for item in (await store.range("0")).items] == accepted
        make_room()
        await store.put("after", bytes(500_000), lease=NO_LEASE)
    async with open_store(url) as store:
        assert [item.value for item in (await store.range("0")).items] == accepted
        assert await store.get("after")


async def fill_disk(directory):
    """`directory` is an empty file system of 8 MiB."""
    url, ballast = f"sqlite:{directory}/state.db", Path(directory, "ballast")
    await trio.Path(ballast).write_bytes(bytes(6 * 2**20))
    await _fill_and_recover(url, [StoreFull], ballast.unlink)

    async def put_too_much():
        with suppress(StoreFull):
            await payloads.put(lease.id, {"large": (bytes(10 * 2**20),)})
            raise AssertionError("10 MiB fit in 8 MiB")

    # Small writes succeed, even in one group with a write that does not fit.
    async with open_store(url) as store, open_payloads(store) as payloads:
        lease = await store.grant(1000)
        async with trio.open_nursery() as nursery:
            for _ in range(5):
                nursery.start_soon(put_too_much)
                nursery.start_soon(store.keep_alive, [lease.id])
        assert await payloads.names(lease.id) == []


async def exceed_file_size_limit(url):
    original = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (2**20, original[1]))
    await _fill_and_recover(
        url, [OutcomeUnknown, StoreUnavailable], lambda: resource.setrlimit(resource.RLIMIT_FSIZE, original)
    )


if __name__ == "__main__":
    trio.run(globals()[sys.argv[1]], *sys.argv[2:])
