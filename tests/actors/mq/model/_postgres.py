"""Run the model on a real PostgreSQL server, in virtual time.

The event loop blocks while a statement runs, so no virtual time passes, and the server's `clock_timestamp()` reads the
virtual clock from a file. An outage is a real restart. Notifications arrive in real time, so a replay may differ.
"""

import os
import select
import time
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from itertools import cycle
from math import inf
from unittest.mock import patch

import attrs
import trio

from leases import StoreUnavailable, WatchLost, open_store
from tests._postgres import TIMEOUT, sql

from ._simulation import Simulation

STORES = 3
"""The simulated processes take turns using this many open stores."""

_CLOCK = """CREATE FUNCTION public.clock_timestamp() RETURNS timestamptz LANGUAGE plpgsql
    AS $$ BEGIN RETURN to_timestamp(1e9 + pg_read_file('{}', 0, 20)::float8); END $$"""


class _ClockFile(trio.abc.Instrument):
    def __init__(self, file):
        self._file, self._written = file, None

    def before_task_step(self, task):
        if (now := trio.current_time()) != self._written:
            self._written = now
            os.pwrite(self._file.fileno(), b"%20.6f" % now, 0)


async def _block_until(event, descriptor):
    poll = select.poll()
    poll.register(descriptor, event)
    assert poll.poll(TIMEOUT * 1000), "the server does not respond"
    await trio.lowlevel.cancel_shielded_checkpoint()


async def _run_inline(function, *args, **_options):
    await trio.lowlevel.checkpoint()
    return function(*args)


class _Connection:
    """A store with the fault controls of `MemoryClient`."""

    def __init__(self, store):
        self._store, self.uid, self.limits = store, store.uid, store.limits
        self._partitioned_until = 0
        self._watches = []

    def __getattr__(self, name):
        self._check(name)
        return getattr(self._store, name)

    def _check(self, operation):
        if trio.current_time() < self._partitioned_until:
            raise StoreUnavailable(self.uid, operation, "injected")

    @asynccontextmanager
    async def watch(self, prefix, *, after):
        self._check("watch")
        async with self._store.watch(prefix, after=after) as stream:
            self._watches.append(stream)
            yield stream

    def partition(self, *, lasting=inf, patience=0):
        self._partitioned_until = trio.current_time() + lasting
        self.lose_watches()

    def heal(self):
        self._partitioned_until = 0

    def lose_watches(self):
        while self._watches:
            stream = self._watches.pop()
            stream.end(WatchLost(self.uid, stream.prefix, "injected"))


class _Root(_Connection):
    """A store with the controls of `MemoryStore`."""

    def __init__(self, server, stores):
        super().__init__(stores[0])
        self.stop, self.start = server.stop, server.start
        self._stores = cycle(stores)

    def client(self, name):
        return _Connection(next(self._stores))


class PostgresSimulation(Simulation):
    """`server` is a running `PostgresServer` that no other test uses at the same time."""

    def __init__(self, scenario, server, trace=None):
        # A latency of 0 would select the synchronous fast path, which only the embedded store has.
        latency = max(scenario.control_latency, scenario.payload_latency, 0.004)
        super().__init__(attrs.evolve(scenario, control_latency=latency, payload_latency=latency), trace)
        self._server = server

    async def _main(self):
        url, clock = self._server.create_database(), self._server.place / "clock"
        sql(url, _CLOCK.format(clock))
        waits = {
            "wait_readable": partial(_block_until, select.POLLIN),
            "wait_writable": partial(_block_until, select.POLLOUT),
        }
        async with AsyncExitStack() as stack:
            trio.lowlevel.add_instrument(instrument := _ClockFile(stack.enter_context(clock.open("wb"))))
            stack.callback(trio.lowlevel.remove_instrument, instrument)
            clock.chmod(0o644)
            stack.enter_context(patch.multiple("leases._sql.postgres._connection", **waits))
            stack.enter_context(patch("trio.to_thread.run_sync", _run_inline))
            stack.enter_context(patch("leases.postgres._maintenance.time", wraps=time, monotonic=trio.current_time))
            url += "?options=-csearch_path=public,pg_catalog"
            stores = [await stack.enter_async_context(open_store(url)) for _ in range(STORES)]
            self.store, self.payloads = _Root(self._server, stores), stores[0].payload_store()
            await self._check_expiry()
            await super()._main()

    async def _check_expiry(self):
        """Fail if the server's leases do not follow the virtual clock."""
        lease = await self.store.grant(100)
        await trio.sleep(10)
        assert round((await self.store.time_to_live(lease.id)).remaining) == 90
        await self.store.revoke(lease.id)
