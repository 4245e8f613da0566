"""A no-op job in Tenure, through `App` with default settings; see `_jobs.py`.

It uses only public names, so that it also runs on an earlier release.
"""

from __future__ import annotations

import io
import json
import os
from collections.abc import Iterator
from contextlib import redirect_stdout
from importlib.metadata import version

import trio
from _jobs import TYPES, Order, Tally, argument, main, produce_in_threads

from actors import cli
from actors.app import App

app = App("bench")
tallies: list[Tally] = []


async def noop(text: str) -> None:
    tallies[0].record(text)


jobs = {name: app.job(name=name)(noop) for name in TYPES}


async def produce(url: str, orders: Iterator[Order]) -> None:
    obstacles = {"delayed": jobs[TYPES[0]].options(delay=86_400), "unserved": app.job(name="unserved")(noop)}

    async def enqueue(order: Order) -> None:
        for pause, name in order.jobs():
            if pause:
                await trio.sleep(pause)
            await (obstacles[order.obstacle] if order.obstacle else jobs[name]).enqueue(argument())

    async with app.open(store=url, jobs="none"):
        while order := await trio.to_thread.run_sync(next, orders, None):
            async with trio.open_nursery() as nursery:
                for _ in range(order.tasks):
                    nursery.start_soon(enqueue, order)


def produce_sync(url: str, orders: Iterator[Order]) -> None:
    os.environ["TENURE_STORE"] = url
    produce_in_threads(orders, lambda name, text: jobs[name].enqueue_sync(text))


async def work(url: str, tally: Tally) -> None:
    tallies.append(tally)
    async with app.open(store=url):
        await trio.sleep_forever()


async def install(url: str) -> None:
    async with app.open(store=url, jobs="none"):
        pass


def count_unfinished(url: str) -> int:
    with redirect_stdout(io.StringIO()) as output:
        assert cli.main(["jobs", "__main__:app", "--store", url, "--json"]) == 0
    return sum(job["backlog"] + job["running"] + job["failed"] for job in json.loads(output.getvalue()))


if __name__ == "__main__":
    main(
        version("tenure"),
        produce=lambda url, orders: trio.run(produce, url, orders),
        produce_sync=produce_sync,
        work=lambda url, tally: trio.run(work, url, tally),
        count_unfinished=count_unfinished,
        install=lambda url: trio.run(install, url),
    )
