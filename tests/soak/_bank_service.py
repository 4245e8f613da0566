"""One process of the entity soak test: `python -m tests.soak._bank_service NAME HISTORY STORE [ETCD]`.

It serves accounts, makes random requests, and appends their outcomes to the file HISTORY. It answers each command on
standard input with one line of JSON. On SIGTERM, it finishes its requests and hands its partitions over.
"""

from __future__ import annotations

import itertools
import logging
import random
import signal
import sys
import time
import uuid
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import msgspec
import trio

from actors import one_for_one, open_system
from actors.entities import EntitySettings, open_entities
from actors.node import Cluster, Node, NodeSettings
from leases import Leases, open_store
from tests.actors.entities._bank import INJECTED, Account, Client, Read, read_statements

TTL = 5
"""The lease TTL in seconds. The processes that share a SQLite file use the same."""
TIMEOUT = 120
ACCOUNTS = [f"account{number}" for number in range(96)]
CALLERS = 8


class Service:
    def __init__(self, client):
        self.client = client
        self.is_calling = True
        self.calls_done = trio.Event()
        self.caller_locks = [trio.Lock() for _ in range(CALLERS)]

    async def run(self):
        with trio.open_signal_receiver(signal.SIGTERM) as signals:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._make_requests)
                nursery.start_soon(self._run_commands)
                await anext(signals)
                await self.stop_requests()
                nursery.cancel_scope.cancel()

    async def probe(self):
        """Read keys that no transfer delays, from every process."""
        async with trio.open_nursery() as nursery:
            for number in range(64):
                nursery.start_soon(self.client.entities.ref(Account, f"probe{number}").ask, Read())

    async def finish_requests(self):
        """Wait for the requests that are in flight now."""
        for lock in self.caller_locks:
            async with lock:
                pass

    async def stop_requests(self):
        self.is_calling = False
        await self.calls_done.wait()

    async def statements(self):
        return await read_statements(self.client.entities, ACCOUNTS)

    async def _run_commands(self):
        async for command in trio.lowlevel.FdStream(0):
            print(msgspec.json.encode(await getattr(self, command.decode().strip())()).decode(), flush=True)
        signal.raise_signal(signal.SIGTERM)  # The parent has exited.

    async def _make_requests(self):
        async def call(lock):
            while self.is_calling:
                async with lock:
                    await self.client.request()
                await trio.sleep(random.uniform(0, 0.2))

        async with trio.open_nursery() as nursery:
            for lock in self.caller_locks:
                nursery.start_soon(call, lock)
        self.calls_done.set()


async def serve(name, history, store, etcd=None):
    def record(attempt):
        history.write(msgspec.json.encode(attempt) + b"\n")

    async with AsyncExitStack() as stack:
        coordination = etcd and await stack.enter_async_context(open_store(etcd))
        system, cluster = await stack.enter_async_context(open_system()), None
        if etcd:
            node = Node(NodeSettings(name, listen=["tcp://127.0.0.1:0"], token=b"x" * 16))
            cluster = Cluster(node, Leases(coordination), ttl=TTL)
            await system.supervise(one_for_one(), *cluster.children())
        settings, account = EntitySettings(max_active=24, idle_timeout=2, timeout=TIMEOUT), partial(Account, set())
        async with open_entities(system, account, store=store, cluster=cluster, settings=settings) as entities:
            ids = (uuid.uuid4().hex[-14:] for _ in itertools.count())
            await Service(Client(entities, ACCOUNTS, ids, record, time.monotonic, (TIMEOUT,))).run()


if __name__ == "__main__":
    name, path, *urls = sys.argv[1:]
    handler = logging.StreamHandler()
    handler.addFilter(lambda record: INJECTED not in record.getMessage())
    logging.basicConfig(format=f"%(asctime)s {name} %(levelname)s %(message)s", handlers=[handler])
    with Path(path).open("ab", buffering=0) as file:
        trio.run(serve, name, file, *urls)
