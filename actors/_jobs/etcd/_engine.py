"""An app's use of channels in this process, on a store without a job table."""

from collections.abc import AsyncGenerator
from contextlib import aclosing, asynccontextmanager
from typing import final

from actors._jobs._queues import JobRequest, needs_table
from actors.mq import ChannelClient, ChannelSettings, open_channels
lazy from actors import System
lazy from actors._jobs.attempt._attempts import Runner
lazy from actors._jobs.registry._definition import JobDefinition, Registry
lazy from actors._store_context import StoreContext
lazy from leases import CoordinationStore

from ._queues import ChannelQueues, channel_options, put_job
from ._worker import JobWorker


@asynccontextmanager
async def open_engine(store: CoordinationStore, system: System, app: str) -> AsyncGenerator[ChannelEngine]:
    """Run a channel client in the app's cluster during a block."""
    async with open_channels(store, cluster=app, system=system) as client:
        yield ChannelEngine(client)


@final
class ChannelEngine:
    """Opens the producers and workers of an app's jobs on one client."""

    def __init__(self, client: ChannelClient) -> None:
        self.stores: StoreContext = client.stores
        self._client = client

    async def open_queues(self, registry: Registry, threads: int | None) -> ChannelQueues:
        """Return the app's queues. Raises `InvalidSetting` for an option that needs the table, and store errors."""
        if threads is not None and registry.jobs:
            raise needs_table(
                f"threads={threads}", ", or remove threads and TENURE_THREADS and set each job's concurrency"
            )
        for job in registry.jobs.values():
            if job.global_concurrency is not None:
                raise needs_table(f"global_concurrency= of job {job.name}", ", or serve that job in only one process")
            if job.rate_limit is not None:
                raise needs_table(
                    f"rate_limit= of job {job.name}", ", or remove it and raise Retry when a server refuses"
                )
            if job.keep_result is not None:
                raise needs_table(f"keep_result= of job {job.name}", ", or keep the result in an entity")
        queues = ChannelQueues(self._client, registry)
        await queues.open_all()
        return queues

    def worker(self, job: JobDefinition, runner: Runner) -> JobWorker:
        """Return the actor body for one of the served jobs."""
        return JobWorker(self._client, job, runner)

    async def put(self, request: JobRequest, capacity: int) -> None:
        """Store one job through a producer of its own. Raises channel and store errors."""
        settings = ChannelSettings.of(channel_options(self.stores, request.channel, capacity))
        async with aclosing(await self._client.open_tolerant_producer_(request.channel, settings)) as producer:
            await put_job(producer, request, self.stores.clock.now())
