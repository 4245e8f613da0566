"""A no-op job in Procrastinate, with uvloop, eight concurrent jobs, and finished jobs deleted; see `_jobs.py`."""

from collections.abc import Iterator
from importlib.metadata import version

import psycopg
import uvloop
from _jobs import TYPES, Order, Tally, main, produce_in_tasks, produce_in_threads
from procrastinate import App, PsycopgConnector, SyncPsycopgConnector


def create_app(url: str, tally: Tally, connector: type = PsycopgConnector) -> App:
    app = App(connector=connector(conninfo=url))

    async def noop(text: str) -> None:
        tally.record(text)

    for name in TYPES:
        app.task(name=name)(noop)
    return app


async def produce(url: str, orders: Iterator[Order]) -> None:
    async with create_app(url, Tally()).open_async() as app:
        await produce_in_tasks(orders, lambda _, name, text: app.tasks[name].defer_async(text=text))


def produce_sync(url: str, orders: Iterator[Order]) -> None:
    with create_app(url, Tally(), SyncPsycopgConnector).open() as app:
        produce_in_threads(orders, lambda name, text: app.tasks[name].defer(text=text))


async def work(url: str, tally: Tally) -> None:
    async with create_app(url, tally).open_async() as app:
        await app.run_worker_async(concurrency=8, delete_jobs="always")


async def install(url: str) -> None:
    async with create_app(url, Tally()).open_async() as app:
        await app.schema_manager.apply_schema_async()


def count_unfinished(url: str) -> int:
    with psycopg.connect(url) as connection:
        return connection.execute("SELECT count(*) FROM procrastinate_jobs").fetchall()[0][0]


if __name__ == "__main__":
    main(
        version("procrastinate"),
        produce=lambda url, orders: uvloop.run(produce(url, orders)),
        produce_sync=produce_sync,
        work=lambda url, tally: uvloop.run(work(url, tally)),
        count_unfinished=count_unfinished,
        install=lambda url: uvloop.run(install(url)),
    )
