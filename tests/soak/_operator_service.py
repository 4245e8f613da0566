"""The two programs of the operator soak, for `tenure run`. They have no error handling of their own.

Each prints one line per event: its name and a job id.
"""

from __future__ import annotations

import os
from itertools import count

import trio

from actors import Backoff, Child, one_for_one
from actors.mq import ChannelWorker, open_kv_client
from leases import StoreLimits

TTL = 5
SETTINGS = {"ttl": TTL, "retention": 3600}
LIMITS = StoreLimits(min_ttl=2)
CONCURRENCY = 4


def payload_of(job):
    """Return the payload of a job. Every other one is large enough to be stored in Redis."""
    return job.encode() * (1000 if job[-1] in "02468" else 1)


def _open_client(system):
    return open_kv_client(os.environ["SOAK_ETCD"], payload=os.environ["SOAK_REDIS"], limits=LIMITS, system=system)


async def _handle(message):
    job = message.headers["job"]
    if message.payload != payload_of(job):
        print("corrupted", job, flush=True)
    if job.endswith("77") and message.deliveries == 1:
        raise RuntimeError("planned handler failure")
    print("started", job, flush=True)
    await trio.sleep(message.headers["seconds"])
    print("handled", job, flush=True)


async def worker(system):
    async with _open_client(system) as kv:
        jobs = ChannelWorker(kv, "jobs", _handle, concurrency=CONCURRENCY, backoff=Backoff(0.5), **SETTINGS)
        await system.supervise(one_for_one(), Child(jobs))
        await system.wait_stopped()


async def _produce(inbox, kv):
    async def put_forever():
        for number in count():
            job = f"{os.getpid()}-{number}"
            await jobs.put(payload_of(job), headers={"job": job, "seconds": 0.1})
            print("accepted", job, flush=True)
            await trio.sleep(0.04)

    async with kv.producer("jobs", **SETTINGS) as jobs, trio.open_nursery() as nursery:
        nursery.start_soon(put_forever)
        async for message in inbox:  # ends at shutdown
            inbox.refuse(message)
        nursery.cancel_scope.cancel()


async def producer(system):
    async with _open_client(system) as kv:
        await system.supervise(one_for_one(), Child(_produce, kv))
        await system.wait_stopped()
