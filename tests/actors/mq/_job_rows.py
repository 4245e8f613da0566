"""Write rows of the job table as an app would, without running one."""

import math
from contextlib import asynccontextmanager

import msgspec

from actors._jobs.table._open import open_job_store
from actors._jobs.table._transfers import Marker, marker_key
from actors._jobs.table._values import Failure, NewJob, Settlement, State, StoredJob, WorkerDeclaration
from leases import NO_LEASE

FAILURE = Failure(error_type="KeyError", error="KeyError: 'x'", location="shop.py:3 in work", traceback="Traceback")


async def enqueue(store, *ids, queue="work", app="shop", capacity=100, **options):
    table = await open_job_store(store, app)
    jobs = [NewJob(id, queue, msgspec.msgpack.encode({"text": id.encode()}), capacity, **options) for id in ids]
    assert not await table.insert(jobs)
    return table


@asynccontextmanager
async def working(table, queue="work", id=1):
    """Yield the session of a worker. It is left behind, as if killed, unless the block calls `leave`."""
    async with table.worker(WorkerDeclaration(id, f"host:{id}", (queue,), 1)) as session:
        await session.join(1, {})
        yield session


async def fail(store, *ids, queue="work", **options):
    """Add failed jobs in this order. The queue must have no due job."""
    for id in ids:
        table = await enqueue(store, id, queue=queue, **options)
        async with working(table, queue) as session:
            (job,) = await session.exchange(1, [], [(queue, 1)], None)
            await session.exchange(1, [Settlement(job.id, job.runs, "failed", failure=FAILURE)], [], None)
            await session.leave({queue: 1})
    return table


async def interrupt_transfer(store, direction):
    """Leave two held rows in the queue "work", of which the marker covers one."""
    table = await open_job_store(store, "shop")
    for token, name in enumerate(["marked", "unmarked"], 7):
        times = {"at": 1.0, "enqueued_at": 1.0, "scheduled_at": 1.0}
        job = StoredJob(id=f"{direction}-{name}", queue="work", state=State.READY, arguments=b"\x80", **times)
        await table.hold([job], 100, f"{direction} work", token)
    await store.put(marker_key("shop", "work"), msgspec.json.encode(Marker(token=7)), lease=NO_LEASE)
    return table


async def write_channel(client, name="work", *, waiting=(), dead=()):
    """Write a job's channel as release 0.2.0 does. Its queue must not exist yet."""
    async with client.producer(name, retention=math.inf, max_deliveries=1) as producer:
        async with client.consumer(name) as consumer:
            for id in dead:
                await producer.put({"text": id.encode()}, headers={"id": id})
                await (await consumer.get()).nack()
        for id in waiting:
            await producer.put({"text": id.encode()}, headers={"id": id})
        return producer.channel
