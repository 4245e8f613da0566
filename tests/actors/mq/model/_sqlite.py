"""Run the model on a real SQLite file, with one connection per simulated process.

Threads cannot follow a virtual clock, so the store's workers are stepped on the event loop instead.
"""

from math import inf
from unittest.mock import patch

import attrs
import trio

from leases import SqliteStore, StoreUnavailable, WatchLost
from leases.sqlite._client import WorkerClient
from leases.sqlite._requests import RequestQueue
from leases.sqlite._worker import SqliteWorker

from ._simulation import Simulation


class _SteppedClient(WorkerClient):
    def __init__(self, store, root):
        self._uid, self._timeout, self._queue = store.uid, inf, RequestQueue()
        self._worker = SqliteWorker(store._url.path, store.uid, self._queue)
        self._pipe_in_use = True  # Virtual time would not wait for a pipe.
        self._root = root
        self.partitioned_until = 0

    def submit(self, request):
        if self._root.is_stopped or trio.current_time() < self.partitioned_until:
            raise StoreUnavailable(self._uid, request.operation, "injected")
        super().submit(request)
        self._root.wakeup.set()


class _Connection(SqliteStore):
    """A store with the fault controls of `MemoryClient`."""

    def __init__(self, url, root):
        super().__init__(url)
        self._client = _SteppedClient(self, root)
        self.queue, self.worker = self._client._queue, self._client._worker
        root.connections.append(self)

    def partition(self, *, lasting=inf, patience=0):
        self._client.partitioned_until = trio.current_time() + lasting
        self.lose_watches()

    def heal(self):
        self._client.partitioned_until = 0

    def lose_watches(self):
        self.queue.unpark(None, self.worker._revision)
        watches = self.queue.take("watch")
        for watch in watches:
            watch.error = WatchLost(self.uid, watch.position.prefix, "injected")
        self.queue.complete(watches)


class _Root(_Connection):
    """A store with the controls of `MemoryStore`, which steps all workers."""

    def __init__(self, url):
        self.connections = []
        self.is_stopped = False
        self.wakeup = trio.Event()
        super().__init__(url, self)

    def client(self, name):
        return _Connection(self.uid, self)

    def stop(self):
        self.is_stopped = True

    def start(self):
        self.is_stopped = False

    async def serve(self):
        try:
            while True:
                with trio.move_on_after(0.5):
                    await self.wakeup.wait()
                self.wakeup = trio.Event()
                for connection in self.connections:
                    while connection.queue.has("write") or connection.queue.has("read"):
                        connection.worker.step()
                for connection in self.connections:
                    if connection.queue.has("watch") or connection.queue.parked:
                        connection.worker.step()
        finally:
            for connection in self.connections:
                connection.worker.close()


class SqliteSimulation(Simulation):
    def __init__(self, scenario, path, trace=None):
        # A latency of 0 would select the synchronous fast path, which only the embedded store has.
        latency = max(scenario.control_latency, scenario.payload_latency, 0.004)
        super().__init__(attrs.evolve(scenario, control_latency=latency, payload_latency=latency), trace)
        self._url = f"sqlite:{path}"

    async def _main(self):
        with (
            patch("leases._sql.sqlite._clock.uptime", trio.current_time),
            patch("leases.sqlite._transaction.secrets.randbelow", self.random.randrange),
        ):
            self.store = _Root(self._url)
            self.payloads = self.store.payload_store()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.store.serve)
                await super()._main()
                nursery.cancel_scope.cancel()
