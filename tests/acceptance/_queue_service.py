"""The part of the application that puts and handles jobs, on two channels and a tube."""

import math
from contextlib import suppress
from functools import partial

import attrs
import msgspec

from actors import Child, one_for_one
from actors.mq import ChannelWorker, open_channels
from actors.tubes import TubeClient, TubeJob, TubeNotFound, TubeServer, TubeSettings, TubeWorker
from tests.acceptance._events import CHANNELS, CONCURRENCY, TUBE, DeadLetter, Work


@attrs.frozen
class Job:
    padding: bytes
    work: Work

    @classmethod
    def of(cls, work):
        return cls(_padding(work), work)

    def checked_work(self):
        """Return the work. Damaged padding shows as a wrong size."""
        return self.work if self.padding == _padding(self.work) else attrs.evolve(self.work, size=-1)


def _padding(work):
    return (work.id.encode() * work.size)[: work.size]


def _work_of(message):
    """Decode a channel message or a tube job."""
    job = msgspec.json.decode(message.body, type=Job) if isinstance(message, TubeJob) else message.decode(Job)
    return job.checked_work()


async def _audit_channels(kv, runtime):
    """Take and record the dead letters of all channels, and count the other jobs."""
    snapshots = await kv.channels()
    for snapshot in snapshots:
        assert not snapshot.damaged, snapshot
        if snapshot.dead_letters.messages:
            async with kv.consumer(snapshot.name, dead_letters=True) as letters:
                for _ in range(snapshot.dead_letters.messages):
                    letter = await letters.get()
                    runtime.record(DeadLetter, _work_of(letter).id, repr(letter.fate))
                    await letter.ack()
    return {
        "stored_jobs": sum(each.messages for each in snapshots),
        "served_channels": sum(bool(each.consumers) for each in snapshots),
    }


class QueueService:
    roles = ("worker", "web", "tubes")

    def __init__(self, application):
        self._application, self._config = application, application.config
        self._system, self._addresses = application.system, application.runtime.addresses
        self._producers = {}

    async def start(self, stack):
        roles, addresses = self._config.roles, self._addresses
        if "tubes" in roles:
            listen = [(addresses.host, int(addresses.tubes.rpartition(":")[2]))]
            server = Child(partial(TubeServer, TubeSettings(directory=None), listen=listen), name="tubes")
            self._application.needs.append((await self._system.supervise(one_for_one(), server)).ref)
        if "web" in roles or "worker" in roles:
            client = open_channels(addresses.channels, payload=addresses.payloads, system=self._system)
            self._kv = await stack.enter_async_context(client)
            # A worker's producers state no settings, so that only the worker depends on what a deploy changes.
            settings = self._config.channel_settings if "web" in roles else {}
            for name in () if self._config.script else CHANNELS:
                producer = self._kv.producer(name, retention=math.inf, **settings)
                self._producers[name] = await stack.enter_async_context(producer)
        if "worker" in roles:
            await self._start_workers()

    async def _start_workers(self):
        handler = self.handle_job_sync if self._config.plain_def else self.handle_job
        settings = self._config.channel_settings
        workers = [
            ChannelWorker(self._kv, name, handler, concurrency=CONCURRENCY.get(name, 1), retention=math.inf, **settings)
            for name in (*CHANNELS, *(f"tenant-{number}" for number in range(self._config.idle_channels)))
        ]
        limit = {name: value for name, value in settings.items() if name == "max_deliveries"}
        workers.append(TubeWorker(self._addresses.tubes, TUBE, handler, concurrency=CONCURRENCY[TUBE], **limit))
        await self._system.supervise(one_for_one(), *map(Child, workers), needs=self._application.needs)

    async def handle_job(self, message):
        work = _work_of(message)
        follow_up = partial(self._application.call, work.derive("job", work.to)) if work.to else None
        await self._application.handlers.run(work, follow_up)

    def handle_job_sync(self, message):
        self._application.handlers.run_sync(_work_of(message))

    async def call(self, work):
        job = Job.of(work)
        if work.target == TUBE:
            async with await TubeClient.connect(self._addresses.tubes) as client:
                await client.use(TUBE)
                await client.put(msgspec.json.encode(job))
        elif work.new_producer or work.target not in self._producers:
            async with self._kv.producer(work.target, retention=math.inf) as producer:
                await producer.put(job)
        else:
            await self._producers[work.target].put(job)

    def is_rejection(self, error):
        """Return False, because a put that failed may have been stored."""
        return False

    async def audit(self, _command):
        """Take and record the dead letters, and count the other jobs."""
        if "web" not in self._config.roles:
            return {}
        found = await _audit_channels(self._kv, self._application.runtime)
        async with await TubeClient.connect(self._addresses.tubes) as client:
            await client.use(TUBE)
            stats = await client.stats_tube(TUBE)
            with suppress(TubeNotFound):
                while job := await client.peek_buried():
                    self._application.runtime.record(DeadLetter, _work_of(job).id, None)
                    await client.delete(job.id)
        found["stored_jobs"] += sum(stats[f"current-jobs-{state}"] for state in ("ready", "reserved", "delayed"))
        return found
