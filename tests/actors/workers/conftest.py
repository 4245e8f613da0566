"""One interface to a channel and a tube, so that each test runs on both workers."""

from contextlib import asynccontextmanager, suppress
from functools import partial

import pytest
import trio

from actors import Child, one_for_one, open_system
from actors._model.core._current import current_cell
from actors.mq import ChannelWorker, open_channels
from actors.tubes import TubeClient, TubeJob, TubeNotFound, TubeWorker
from leases.memory import MemoryStore
from tests.actors.mq.conftest import never_suspended, virtual_time
from tests.actors.tubes.server._servers import serving

__all__ = ["never_suspended", "virtual_time"]


def text_of(job):
    return (job.body if isinstance(job, TubeJob) else job.payload).decode()


class Process:
    """An actor system with its own connections to the queues."""

    def __init__(self, queue):
        self.system = self.worker = self.disconnect = None
        self._queue, self._life, self._ended = queue, trio.CancelScope(), trio.Event()

    async def run(self, task_status):
        with self._life:
            async with open_system() as self.system, self._queue.connect(self):
                task_status.started(self)
                await self.system.wait_stopped()
        self._ended.set()

    async def serve(self, handler, name="work", **options):
        await self.system.supervise(one_for_one(), Child(self.worker(name, handler, **options)))
        return self

    async def kill(self):
        await self.disconnect()
        self._life.cancel()
        await self._ended.wait()

    async def shut_down(self):
        self.system.stop()
        await self._ended.wait()


class Queue:
    async def start(self, handler, **options):
        process = await self.nursery.start(Process(self).run)
        return await process.serve(handler, **options)


class Channel(Queue):
    def __init__(self):
        self.store = MemoryStore(seed=1)
        self.kv = None
        self._producers = {}

    @asynccontextmanager
    async def connect(self, process):
        store = process.store = self.store.client(f"process {id(process)}")

        async def disconnect():
            store.partition()

        async with open_channels(store, system=process.system) as kv:
            process.worker, process.disconnect = partial(ChannelWorker, kv, ttl=10), disconnect
            yield

    async def put(self, *texts, name="work"):
        if name not in self._producers:
            self._producers[name] = await self.kv.open_producer(name, ttl=10)
        await self._producers[name].put_many([text.encode() for text in texts])

    async def outcome(self, name="work"):
        """Return the number of unfinished jobs, and the jobs that were given up."""
        snapshot = await self.kv.channel(name)
        async with self.kv.consumer(name, dead_letters=True) as dead:
            self.letters = [await dead.get() for _ in range(snapshot.dead_letters.messages)]
        return snapshot.messages, sorted(map(text_of, self.letters))


class Tube(Queue):
    def __init__(self, served, client, monkeypatch):
        self._served, self._client, self._connections = served, client, {}
        monkeypatch.setattr(TubeClient, "connect", self._connect)

    async def _connect(self, _address):
        client = await self._served.connect()
        self._connections[current_cell().system.public].append(client)
        return client

    @asynccontextmanager
    async def connect(self, process):
        connections = self._connections[process.system] = []

        async def disconnect():
            async with trio.open_nursery() as nursery:
                for client in connections:
                    nursery.start_soon(client.aclose)

        process.worker, process.disconnect = partial(TubeWorker, "127.0.0.1:1"), disconnect
        yield

    async def put(self, *texts, name="work"):
        await self._client.use(name)
        for text in texts:
            await self._client.put(text.encode(), ttr=10)

    async def abandon(self, times):
        """Reserve the first job and disconnect, like another client that crashes."""
        for _ in range(times):
            async with await self._served.connect() as client:
                await client.watch("work")
                await client.reserve()

    async def kick(self):
        """Return the number of buried jobs, and kick them."""
        buried = (await self._client.stats_tube("work"))["current-jobs-buried"]
        await self._client.kick(buried)
        return buried

    async def outcome(self, name="work"):
        await self._client.use(name)
        stats, buried = await self._client.stats_tube(name), []
        with suppress(TubeNotFound):
            while job := await self._client.peek_buried():
                buried.append(text_of(job))
                await self._client.delete(job.id)
        return sum(stats[f"current-jobs-{state}"] for state in ("ready", "reserved", "delayed")), sorted(buried)


@pytest.fixture(params=["channel", "tube"])
async def queue(request, virtual_time, monkeypatch):
    if request.param == "channel":
        queue = Channel()
        async with open_channels(queue.store.client("test")) as queue.kv, trio.open_nursery() as queue.nursery:
            yield queue
            queue.nursery.cancel_scope.cancel()
    else:
        async with open_system() as system, serving(system, 1) as served, trio.open_nursery() as nursery:
            queue = Tube(served, await served.connect(), monkeypatch)
            queue.nursery = nursery
            yield queue
            nursery.cancel_scope.cancel()


channel_only = pytest.mark.parametrize("queue", ["channel"], indirect=True)
