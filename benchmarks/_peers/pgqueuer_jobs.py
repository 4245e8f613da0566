"""A no-op job in PgQueuer, with asyncpg, uvloop and batches of 1,000; see `_jobs.py`.

Each producer task has a connection of its own, because asyncpg's pool runs an extra statement after each use.
"""

from __future__ import annotations

from collections.abc import Iterator
from importlib.metadata import version

import asyncpg
import uvloop
from _jobs import Order, Tally, main, produce_in_tasks
from pgqueuer import Job, Queries, QueueManager


async def connect(url: str) -> Queries:
    return Queries.from_asyncpg_connection(await asyncpg.connect(url))


async def produce(url: str, orders: Iterator[Order]) -> None:
    connections: dict[int, Queries] = {}

    async def enqueue(task: int, text: str) -> None:
        if task not in connections:
            connections[task] = await connect(url)
        await connections[task].enqueue("noop", text.encode())

    await produce_in_tasks(orders, enqueue)


async def work(url: str, tally: Tally) -> None:
    manager = QueueManager(await connect(url))

    @manager.entrypoint("noop")
    async def noop(job: Job) -> None:
        tally.record(job.payload)

    await manager.run(batch_size=1000)


async def install(url: str) -> None:
    await (await connect(url)).install()


async def count_unfinished(url: str) -> int:
    return await (await asyncpg.connect(url)).fetchval("SELECT count(*) FROM pgqueuer")


if __name__ == "__main__":
    main(
        version("pgqueuer"),
        produce=lambda url, orders: uvloop.run(produce(url, orders)),
        work=lambda url, tally: uvloop.run(work(url, tally)),
        count_unfinished=lambda url: uvloop.run(count_unfinished(url)),
        install=lambda url: uvloop.run(install(url)),
    )
