"""The application in the form of an `App`, with default settings: four jobs, a cron schedule and the same entities."""

import re
import time
from contextlib import closing
from datetime import UTC, datetime
from functools import partial

import msgspec

from actors.app import App, EnqueueFailed, current_job
from actors.mq import open_channels
from tests.acceptance._database import Database
from tests.acceptance._entity_service import Account, EntityService
from tests.acceptance._events import (
    ASYNC_JOB,
    CONCURRENCY,
    CRON_JOB,
    CRON_PERIOD,
    DEF_JOB,
    LIMITED_JOB,
    SMALL_CAPACITY,
    SMALL_JOB,
    DeadLetter,
    Work,
)
from tests.acceptance._queue_service import Job
from tests.acceptance._requests import serve

NAME = "shop"


class AppService(EntityService):
    """Every process of an app enqueues jobs and hosts entities. Only those with the role "worker" run jobs."""

    roles = ("worker", "web", "host")

    def __init__(self, context, application):
        super().__init__(application)
        self._context, self._addresses = context, application.runtime.addresses
        handlers, host = application.handlers, self._addresses.host
        config = application.config
        served = [each for each in (ASYNC_JOB, DEF_JOB, SMALL_JOB, LIMITED_JOB) if each not in config.unserved]
        app = self._entities = App(
            NAME,
            self._addresses.entities,
            jobs=(served if config.unserved else "all") if "worker" in config.roles else "none",
            address=host if self._addresses.cluster else None,
            token="at least sixteen bytes",
            insecure=host != "127.0.0.1",  # Only loopback works without TLS by default.
        )

        @app.job(name=ASYNC_JOB)
        async def handle_job(job: Job) -> None:
            work = job.checked_work()
            await handlers.run(work, partial(application.call, work.derive("job", work.to)) if work.to else None)

        @app.job(name=DEF_JOB)
        def handle_job_sync(job: Job) -> None:
            handlers.run_sync(job.checked_work())

        @app.job(name=SMALL_JOB, capacity=SMALL_CAPACITY)
        async def handle_small_job(job: Job) -> None:
            await handlers.run(job.checked_work())

        limits = {"concurrency": CONCURRENCY[LIMITED_JOB], "global_concurrency": config.global_concurrency}
        if config.starts_per_second:
            limits["rate_limit"] = f"{config.starts_per_second}/s"

        @app.job(name=LIMITED_JOB, **limits)
        async def handle_limited_job(job: Job) -> None:
            await handlers.run(job.checked_work())

        @app.cron(f"*/{CRON_PERIOD} * * * * *", name=CRON_JOB)
        async def handle_tick() -> None:
            await handlers.run(Work(f"{CRON_JOB}-{current_job().scheduled_at.timestamp():.0f}", "job", CRON_JOB))

        self.jobs = {each.name: each for each in (handle_job, handle_job_sync, handle_small_job, handle_limited_job)}
        self._known_failures = set()
        app.entity(Account, handlers, lambda entity, work: entity.enqueue(self.jobs[work.target], Job.of(work)))
        app.entity(self._types["Timer"], handlers)

    async def start(self, stack):
        if self._application.config.has_database:
            database = Database(self._addresses.entities, self._application.runtime)
            self._application.handlers.database = stack.enter_context(closing(database))
        app = await stack.enter_async_context(self._entities.open(self._context))
        self._application.system = app.system

    async def call(self, work):
        if work.role == "host":
            return await super().call(work)
        ids = await self.enqueue(work.members)
        return ids if work.batch else ids[0]

    async def serve(self, request):
        await serve(request, self, self._application.runtime, self._application.handlers.database)

    async def enqueue(self, works):
        """Enqueue one job or a batch, and return the IDs."""
        if works[0].batch:
            return await self._entities.enqueue_many([self._job(each).prepare(Job.of(each)) for each in works])
        return [await self._job(works[0]).enqueue(Job.of(works[0]))]

    def enqueue_sync(self, works, connection):
        """Like `enqueue`, in the transaction of a blocking connection."""
        if works[0].batch:
            calls = [self._job(each, connection).prepare(Job.of(each)) for each in works]
            return self._entities.enqueue_many_sync(calls)
        return [self._job(works[0], connection).enqueue_sync(Job.of(works[0]))]

    def _job(self, work, connection=None):
        if work.at:
            due = {"at": datetime.fromtimestamp(round(work.at + time.time() - time.monotonic()), UTC)}
        elif work.uses_delay or not work.after:
            due = {"delay": work.after or None}
        else:
            due = {"at": datetime.fromtimestamp(time.time() + work.after, UTC)}
        keys = {"lock": work.lock or None, "unique": work.unique or None}
        return self.jobs[work.target].options(priority=work.priority, connection=connection, **due, **keys)

    def is_rejection(self, error):
        return not error.may_be_stored if isinstance(error, EnqueueFailed) else super().is_rejection(error)

    def count_dead_messages(self):
        """Return 0, because an app does not expose its `Entities`. A dead reminder then counts as lost."""
        return 0

    async def audit(self, command):
        """Count the unfinished jobs and record the failed ones, as an operator's script would."""
        # Under another name, these connections do not count as those of the process.
        url = re.sub("application_name=.*", "application_name=operator", self._addresses.entities)
        async with open_channels(url, cluster=NAME) as kv:
            queues = await kv.channels()
            letters = [letter for each in queues for letter in await kv.dead_letters(each.name, limit=1000)]
        failed = {msgspec.msgpack.decode(each.payload["job"], type=Job).checked_work().id: each for each in letters}
        for id in sorted(failed.keys() - self._known_failures):
            self._application.runtime.record(DeadLetter, id, repr(failed[id].fate))
        self._known_failures.update(failed)
        jobs = {"stored_jobs": sum(each.messages for each in queues), "failed_jobs": sorted(failed)}
        return jobs | await super().audit(command)
