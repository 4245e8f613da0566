"""A job table under test, whose rows SQL can age so that no test has to wait."""

from contextlib import asynccontextmanager

import trio

from actors._jobs.table._open import open_job_store
from actors._jobs.table._values import (
    MAX_KEY_BYTES,
    WORKER_TTL,
    NewJob,
    Settlement,
    State,
    StoredJob,
    WorkerDeclaration,
)
from leases import MemoryStore, open_store

STORES = ("memory", "sqlite", "postgres")
HOUR = 3600.0
KEYS = [
    "k",
    "K",
    "k ",
    "k\0",
    "k\0x",
    "k\\0",
    "1",
    "01",
    "NULL",
    "'\"%s{},",
    "é",
    "e\u0301",
    "😀" * (MAX_KEY_BYTES // 4),
]
"""Keys that a store must keep apart."""


def new(id, queue="q", capacity=100, **fields):
    return NewJob(id, queue, fields.pop("arguments", id.encode()), capacity, **fields)


def stored(id, at, state=State.READY, queue="q", **fields):
    fields = {"arguments": id.encode(), "enqueued_at": at, "scheduled_at": at, **fields}
    return StoredJob(id=id, queue=queue, state=state, at=at, **fields)


def ids(jobs):
    return [job.id for job in jobs]


def runs(jobs):
    return {job.id: job.runs for job in jobs}


async def restore(store, jobs, capacity=100):
    """Store exact copies of jobs in a `JobStore`, as a transfer does."""
    await store.hold(jobs, capacity, "restore", 1)
    await store.release_held(ids(jobs), 1)


@asynccontextmanager
async def open_table(url):
    async with open_store(url) as store, trio.open_nursery() as nursery:
        table = Table(url, store, nursery)
        table.jobs = await open_job_store(store, "shop")
        yield table
        nursery.cancel_scope.cancel()


async def _keep_open(manager, task_status):
    async with manager as value:
        task_status.started(value)
        await trio.sleep_forever()


class Worker:
    """A session with its epoch."""

    def __init__(self, id, session):
        self.id = id
        self.session = session
        self.epoch = 0

    async def join(self, claims=()):
        self.epoch += 1
        return sorted(await self.session.join(self.epoch, runs(claims)))

    async def claim(self, count=100, queue="q"):
        return await self.session.exchange(self.epoch, [], [(queue, count)], None)

    async def claim_suspect(self, queue="q"):
        return await self.session.exchange(self.epoch, [], [], queue)

    async def settle(self, jobs, outcome, **fields):
        settlements = [Settlement(job.id, job.runs, outcome, **fields) for job in jobs]
        return await self.session.exchange(self.epoch, settlements, [], None)

    async def beat(self, *, had_error=False):
        return await self.session.beat({}, had_error=had_error)


class Table:
    """The jobs of the app "shop" in one store."""

    def __init__(self, url, store, nursery):
        self.kind = "memory" if url == "embedded:" else "sqlite" if url.startswith("sqlite:") else "postgres"
        self.url = url
        self.store = store
        self.jobs = None
        self._nursery = nursery
        self._workers = 0

    async def other_client(self, app="shop"):
        """Open the table as another process would."""
        if isinstance(self.store, MemoryStore):
            return await open_job_store(self.store.client("other"), app)
        return await open_job_store(await self._nursery.start(_keep_open, open_store(self.url)), app)

    def declaration(self, queues=("q",), **fields):
        self._workers += 1
        return WorkerDeclaration(2**62 - self._workers, f"host:{self._workers}", queues, 1, **fields)

    async def worker(self, queues=("q",), jobs=None, **fields):
        """Return a worker that has joined, and whose process lives until the end of the test."""
        declaration = self.declaration(queues, **fields)
        worker = Worker(declaration.id, await self._nursery.start(_keep_open, (jobs or self.jobs).worker(declaration)))
        await worker.join()
        return worker

    async def add(self, *names, **fields):
        assert not await self.jobs.insert([new(name, **fields) for name in names])

    async def restore(self, jobs, capacity=100):
        await restore(self.jobs, jobs, capacity)

    async def add_failed(self, *names, queue="q", **fields):
        """Store jobs that have failed in this order, a minute ago."""
        at = await self.jobs.now() - 60
        jobs = [stored(name, at + place / 1000, State.FAILED, queue, **fields) for place, name in enumerate(names)]
        await self.restore(jobs)

    async def listed(self, state, queue="q"):
        return ids(await self.jobs.page(queue, state, 10_000))

    async def record(self, queue="q"):
        [record] = await self.jobs.queues(queue)
        return record

    async def sql(self, statement):
        if self.kind == "memory":
            return self.store._server.borrower_tables.connection.execute(statement).fetchall()
        if self.kind == "sqlite":
            return await self.store.run_sql_("test", lambda db: db.execute(statement).fetchall(), write=True)
        return await trio.to_thread.run_sync(_postgres_sql, self.url, statement)

    async def shift_paces(self, seconds):
        """Move the pace of every queue with a rate limit."""
        if self.kind == "postgres":
            change = f"finished = finished + {seconds} * 1e6"
            await self.sql(f"UPDATE tenure_job_counts SET {change} WHERE queue LIKE 'rate:%'")
        else:
            await self.sql(f"UPDATE tenure_job_paces SET pace = pace + {seconds}")

    async def age(self, seconds):
        """Make every job older."""
        columns = "at", "enqueued_at", "scheduled_at", "started_at"
        await self.sql(f"UPDATE tenure_jobs SET {', '.join(f'{name} = {name} - {seconds}' for name in columns)}")

    def ttl(self, worker):
        """`embedded:` hardly needs heartbeats, and scales the rule."""
        return max(WORKER_TTL, 4 * worker.session.beat_interval)

    async def set_health(self, workers, *, silent_for=0.0, healthy_for=0.0):
        """Set the seconds since the last heartbeat of workers, and since they became healthy."""
        if self.kind == "postgres":
            column, now = "beat_at", "date_part('epoch', clock_timestamp())"
        else:
            from leases._sql.sqlite._clock import uptime

            column, now = "beat", trio.current_time() if self.kind == "memory" else uptime()
        await self.sql(
            f"UPDATE tenure_job_workers SET {column} = {now} - {silent_for}, healthy_since = {now} - {healthy_for} "
            f"WHERE id IN (0{''.join(f', {worker.id}' for worker in workers)})"
        )

    async def rescue(self, rescuer, *dead):
        """Let a healthy worker take silent ones for dead, and return the number of rescued jobs."""
        ttl = self.ttl(rescuer)
        await self.set_health(dead, silent_for=ttl + 1, healthy_for=ttl + 1)
        await self.set_health([rescuer], healthy_for=ttl + 1)
        return (await rescuer.beat()).rescued


def _postgres_sql(url, statement):
    import psycopg

    with psycopg.connect(url.partition("&timeout")[0].replace("search_path=", "search_path%3D"), autocommit=True) as db:
        cursor = db.execute(statement)
        return cursor.fetchall() if cursor.description else []
