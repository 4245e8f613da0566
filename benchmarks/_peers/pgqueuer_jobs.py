"""A no-op job in PgQueuer, with asyncpg, uvloop and batches of 1,000; see `_jobs.py`.

Each producer task has a connection of its own, because asyncpg's pool runs an extra statement after each use. The
blocking producer has one psycopg connection in autocommit mode.
"""

from collections.abc import Iterator
from importlib.metadata import version

import asyncpg
import psycopg
import uvloop
from _jobs import TYPES, Order, Tally, main, produce_in_tasks, produce_in_threads
from pgqueuer import Job, Queries, QueueManager
from pgqueuer.db import SyncPsycopgDriver
from pgqueuer.queries import SyncQueries


async def connect(url: str) -> Queries:
    return Queries.from_asyncpg_connection(await asyncpg.connect(url))


async def produce(url: str, orders: Iterator[Order]) -> None:
    connections: dict[int, Queries] = {}

    async def enqueue(task: int, name: str, text: str) -> None:
        if task not in connections:
            connections[task] = await connect(url)
        await connections[task].enqueue(name, text.encode())

    await produce_in_tasks(orders, enqueue)


def produce_sync(url: str, orders: Iterator[Order]) -> None:
    with psycopg.connect(url, autocommit=True) as connection:
        queries = SyncQueries(SyncPsycopgDriver(connection))
        produce_in_threads(orders, lambda name, text: queries.enqueue(name, text.encode()))


async def work(url: str, tally: Tally) -> None:
    manager = QueueManager(await connect(url))

    async def noop(job: Job) -> None:
        tally.record(job.payload)

    for name in TYPES:
        manager.entrypoint(name)(noop)
    await manager.run(batch_size=1000)


async def install(url: str) -> None:
    await (await connect(url)).install()


async def count_unfinished(url: str) -> int:
    return await (await asyncpg.connect(url)).fetchval("SELECT count(*) FROM pgqueuer")


if __name__ == "__main__":
    main(
        version("pgqueuer"),
        produce=lambda url, orders: uvloop.run(produce(url, orders)),
        produce_sync=produce_sync,
        work=lambda url, tally: uvloop.run(work(url, tally)),
        count_unfinished=lambda url: uvloop.run(count_unfinished(url)),
        install=lambda url: uvloop.run(install(url)),
    )
