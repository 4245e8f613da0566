"""A no-op job in Tenure, through `App` with default settings; see `_jobs.py`."""

from __future__ import annotations

from collections.abc import Iterator
from importlib.metadata import version

import trio
from _jobs import Order, Tally, argument, main

from actors.app import App
from actors.mq import open_channels

app = App("bench")
tallies: list[Tally] = []


@app.job
async def noop(text: str) -> None:
    tallies[0].record(text)


async def produce(url: str, orders: Iterator[Order]) -> None:
    async def enqueue(order: Order) -> None:
        for pause in order.pauses():
            if pause:
                await trio.sleep(pause)
            await noop.enqueue(argument())

    async with app.open(store=url, jobs="none"):
        while order := await trio.to_thread.run_sync(next, orders, None):
            async with trio.open_nursery() as nursery:
                for _ in range(order.tasks):
                    nursery.start_soon(enqueue, order)


async def work(url: str, tally: Tally) -> None:
    tallies.append(tally)
    async with app.open(store=url):
        await trio.sleep_forever()


async def install(url: str) -> None:
    async with app.open(store=url, jobs="none"):
        pass


async def count_unfinished(url: str) -> int:
    async with open_channels(url, cluster=app.name) as kv:
        return (await kv.channel(noop.name)).messages


if __name__ == "__main__":
    main(
        version("tenure"),
        produce=lambda url, orders: trio.run(produce, url, orders),
        work=lambda url, tally: trio.run(work, url, tally),
        count_unfinished=lambda url: trio.run(count_unfinished, url),
        install=lambda url: trio.run(install, url),
    )
