"""The worker process: it takes paths from the tube and puts checksums into the channel."""

import json
import os
from contextlib import suppress
from pathlib import Path

import trio

from actors import Child, Inbox, one_for_one
from actors.mq import open_channels
from actors.tubes import TubeJob, TubeWorker
from leases import NO_LEASE, KeyExists

from ._manifest import checksum

TUBE = "files"
CHANNEL = "checksums"
WORKER_KEYS = "demo/workers/"
"""The prefix of one key per worker process, which exists as long as that worker's lease."""
KILL_KEY = "demo/kill"
"""The key in which one worker asks to be killed. It holds the process ID and the path in flight."""
LEASE_TTL = 5


async def worker(inbox: Inbox[None], root: str, store_url: str, tube_address: str) -> None:
    """Process jobs until the actor stops, then finish the job in flight."""
    pid, stopping = os.getpid(), trio.Event()

    async def process(job: TubeJob) -> None:
        path, inject_fault = json.loads(job.body)
        if inject_fault:
            with suppress(KeyExists):  # the redelivered job is processed normally
                await store.create(KILL_KEY, json.dumps([pid, path]).encode(), lease=NO_LEASE)
                await stopping.wait()  # guarantees that the kill interrupts a job
        await producer.put(json.dumps([path, await checksum(Path(root), path)]).encode())

    async with (
        open_channels(store_url, system=inbox.context.system) as client,
        client.producer(CHANNEL) as producer,
    ):
        store = client.stores.control
        async with await client.stores.manager.grant(store, LEASE_TTL, label="worker") as lease:
            await store.put(f"{WORKER_KEYS}{pid}", b"", lease=lease.lease_id)
            jobs = await inbox.context.supervise(one_for_one(), Child(TubeWorker(tube_address, TUBE, process)))
            inbox.ready()
            async for _ in inbox:
                pass
            stopping.set()
            await jobs.stop()
