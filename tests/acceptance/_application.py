"""The application, written as in the manual. It has no error handling beyond recording the outcome of each call."""

from __future__ import annotations

import logging
import math
from collections.abc import AsyncIterable, Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from functools import partial
from itertools import count

import attrs
import msgspec
import trio

from actors import ActorError, Child, one_for_one
from actors.entities import EntitySettings, open_entities
from actors.mq import ChannelWorker, open_kv_client
from actors.node import Cluster, DeliveryUnknown, Node, NodeSettings
from actors.tubes import TubeClient, TubeNotFound, TubeServer, TubeSettings, TubeWorker
from leases import Leases, open_store
from tests.acceptance._entities import REQUESTS, TIMERS, Account, Fired
from tests.acceptance._events import (
    CHANNELS,
    CONCURRENCY,
    TUBE,
    Audited,
    Config,
    DeadLetter,
    Event,
    Invoked,
    Logged,
    Ready,
    Returned,
    Work,
)
from tests.acceptance._handlers import Handlers
from tests.actors.entities._bank import Position, read_statements


@attrs.frozen
class Addresses:
    tubes: str
    channels: str
    entities: str
    payloads: str | None = None
    cluster: str | None = None
    host: str = "127.0.0.1"


@attrs.frozen
class Command:
    """Make the call `work`. Without one, audit the queues and these entities."""

    work: Work | None = None
    accounts: tuple[str, ...] = ()
    timers: tuple[str, ...] = ()


@attrs.define
class Runtime:
    """What differs between a real process and a simulated one."""

    name: str
    config: Config
    addresses: Addresses
    commands: AsyncIterable[Command]
    write: Callable[[Event], object]
    kill: Callable[[], Awaitable[object]]
    numbers: count = attrs.Factory(count)

    def record(self, event_type, *args, **fields):
        self.write(event_type(*args, process=self.name, **fields))


class LogRecorder(logging.Handler):
    """Records warnings and errors. `current` returns the `Runtime` of the calling process, if any."""

    def __init__(self, current):
        super().__init__(logging.WARNING)
        self._current = current

    def emit(self, record):
        if runtime := self._current():
            error = f" {record.exc_info[1]!r}" if record.exc_info else ""
            runtime.record(Logged, record.levelname, record.getMessage() + error)


@attrs.frozen
class Job:
    padding: bytes
    work: Work


def _padding(work):
    return (work.id.encode() * work.size)[: work.size]


class Application:
    def __init__(self, system, runtime):
        self._system, self._runtime, self._config = system, runtime, runtime.config
        self._addresses, self._roles = runtime.addresses, runtime.config.roles
        self._handlers = Handlers(runtime)
        self._types = {"Account": Account, "Timer": TIMERS[self._config.release]}
        self._channel_settings = {"retention": math.inf, **self._config.channel_settings}
        self._producers = {}

    async def run(self):
        async with AsyncExitStack() as stack:
            needs = await self._start_tube_server() if "tubes" in self._roles else []
            if {"web", "worker"} & set(self._roles):
                await self._open_channels(stack)
            if "host" in self._roles:
                await self._open_entities(stack)
            if "worker" in self._roles:
                await self._start_workers(needs)
            self._runtime.record(Ready)
            for work in self._config.script:
                await self._call(work)
            if not self._config.script:
                await self._system.supervise(one_for_one(), Child(self._obey, name="commands"), needs=needs)
                await self._system.wait_stopped()

    # ---------------------------------------------------------------- startup

    async def _start_tube_server(self):
        port = int(self._addresses.tubes.rpartition(":")[2])
        server = partial(TubeServer, TubeSettings(), listen=[(self._addresses.host, port)])
        return [(await self._system.supervise(one_for_one(), Child(server, name="tubes"))).ref]

    async def _open_channels(self, stack):
        client = open_kv_client(self._addresses.channels, payload=self._addresses.payloads, system=self._system)
        self._kv = await stack.enter_async_context(client)
        # A worker's producer states no settings, because a deploy may change those of the worker.
        settings = self._channel_settings if "web" in self._roles else {"retention": math.inf}
        for name in () if self._config.script else CHANNELS:
            self._producers[name] = await stack.enter_async_context(self._kv.producer(name, **settings))

    async def _open_entities(self, stack):
        cluster = None
        if self._addresses.cluster:
            store = await stack.enter_async_context(open_store(self._addresses.cluster))
            listen = [f"tcp://{self._addresses.host}:0"]
            node = Node(NodeSettings(self._runtime.name, listen=listen, token=b"at least sixteen bytes"))
            cluster = Cluster(node, Leases(store))
            await self._system.supervise(one_for_one(), *cluster.children())
        types = [partial(each, self._handlers) for each in self._types.values()]
        settings = EntitySettings(**self._config.entity_settings)
        self._entities = await stack.enter_async_context(
            open_entities(self._system, *types, store=self._addresses.entities, cluster=cluster, settings=settings)
        )

    async def _start_workers(self, needs):
        handler = self.handle_job_sync if self._config.plain_def else self.handle_job
        workers = [
            ChannelWorker(self._kv, name, handler, concurrency=CONCURRENCY[name], **self._channel_settings)
            for name in CHANNELS
        ]
        limit = {name: value for name, value in self._channel_settings.items() if name == "max_deliveries"}
        workers.append(TubeWorker(self._addresses.tubes, TUBE, handler, concurrency=CONCURRENCY[TUBE], **limit))
        await self._system.supervise(one_for_one(), *map(Child, workers), needs=needs)
        for number in range(self._config.idle_channels):
            async with self._kv.producer(f"tenant-{number}", retention=math.inf):
                worker = ChannelWorker(self._kv, f"tenant-{number}", handler)
                await self._system.supervise(one_for_one(), Child(worker))

    # ---------------------------------------------------------------- jobs

    async def handle_job(self, message):
        work = _work_of(message)
        await self._handlers.run(work, partial(self._call, work.derive("job", work.to)) if work.to else None)

    def handle_job_sync(self, message):
        self._handlers.run_sync(_work_of(message))

    # ---------------------------------------------------------------- calls

    async def _obey(self, inbox):
        """Run the driver's commands concurrently, and finish them at shutdown."""

        async def read():
            async for command in self._runtime.commands:
                calls.start_soon(*((self._call, command.work) if command.work else (self._audit, command)))

        async with trio.open_nursery() as calls, trio.open_nursery() as reader:
            reader.start_soon(read)
            async for message in inbox:
                inbox.refuse(message)
            reader.cancel_scope.cancel()

    async def _call(self, work):
        if await self._attempt(work) != "fail" and work.request_id:
            await self._attempt(work)

    async def _attempt(self, work):
        number, outcome, reply, problem = next(self._runtime.numbers), "ok", None, ""
        self._runtime.record(Invoked, number, work)
        try:
            reply = await (self._put(work) if work.role == "worker" else self._ask(work))
        except Exception as error:
            is_rejected = (
                work.role == "host" and isinstance(error, ActorError) and not isinstance(error, DeliveryUnknown)
            )
            outcome, problem = "fail" if is_rejected else "unknown", f"{type(error).__name__}: {error}"
        self._runtime.record(Returned, number, outcome, reply, problem)
        return outcome

    async def _put(self, work):
        if work.target == TUBE:
            async with await TubeClient.connect(self._addresses.tubes) as client:
                await client.use(TUBE)
                await client.put(msgspec.json.encode(Job(_padding(work), work)))
        elif work.new_producer or self._config.script:
            async with self._kv.producer(work.target, retention=math.inf) as producer:
                await producer.put(Job(_padding(work), work))
        else:
            await self._producers[work.target].put(Job(_padding(work), work))

    async def _ask(self, work):
        ref = self._entities.ref(self._types[work.target], work.key)
        reply = await ref.ask(REQUESTS[work.operation](work), request_id=work.id if work.request_id else None)
        return attrs.astuple(reply) if isinstance(reply, Position) else reply

    # ---------------------------------------------------------------- audit

    async def _audit(self, command):
        found = {}
        if "web" in self._roles:
            found["stored_jobs"] = await self._audit_channels() + await self._audit_tube()
        if "host" in self._roles:
            found["accounts"] = await read_statements(self._entities, command.accounts)
            timers = [self._entities.ref(self._types["Timer"], key) for key in command.timers]
            found["fired"] = [each for timer in timers for each in await timer.ask(Fired(), timeout=120)]
            found["dead_messages"] = self._entities.snapshot().dead_letters
        self._runtime.record(Audited, **found)

    async def _audit_channels(self):
        """Take and record the dead letters, and return the number of other jobs."""
        snapshots = [await self._kv.channel(name) for name in CHANNELS]
        for snapshot in snapshots:
            assert not snapshot.damaged, snapshot
            if snapshot.dead_letters.messages:
                async with self._kv.consumer(snapshot.name, dead_letters=True) as letters:
                    for _ in range(snapshot.dead_letters.messages):
                        letter = await letters.get()
                        self._runtime.record(DeadLetter, _work_of(letter).id, repr(letter.fate))
                        await letter.ack()
        return sum(each.messages for each in snapshots)

    async def _audit_tube(self):
        async with await TubeClient.connect(self._addresses.tubes) as client:
            await client.use(TUBE)
            stats = await client.stats_tube(TUBE)
            with suppress(TubeNotFound):
                while job := await client.peek_buried():
                    self._runtime.record(DeadLetter, _work_of(job).id, None)
                    await client.delete(job.id)
        return sum(stats[f"current-jobs-{state}"] for state in ("ready", "reserved", "delayed"))


def _work_of(message):
    """Decode a channel message or a tube job. Damaged padding shows as a wrong size."""
    job = msgspec.json.decode(message.body, type=Job) if hasattr(message, "body") else message.decode(Job)
    return job.work if job.padding == _padding(job.work) else attrs.evolve(job.work, size=-1)
