"""A no-op job in Tenure, through `App` with default settings; see `_jobs.py`.

It uses only public names, so that it also runs on an earlier release. `TENURE_BENCH_KIND` makes it a "def" job,
a "process" job, a "limited" one, or one with a key from `KEYS`. With a kind from `BULK`, a sync producer enqueues each
order in batches.
"""

import io
import json
import os
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import redirect_stdout
from functools import cache
from importlib import import_module
from importlib.metadata import version
from itertools import count, cycle, islice, repeat
from typing import IO, Any

import trio
from _jobs import STAMP_LENGTH, TYPES, Order, Tally, argument, main, produce_in_threads

from actors import cli
from actors.app import App

KIND = os.environ.get("TENURE_BENCH_KIND", "")
KEYS: dict[str, Iterator[dict[str, Any]]] = {
    "unique": ({"unique": f"user:{number}"} for number in count()),
    "lock": cycle({"lock": f"account:{number}"} for number in range(100)),
    "one_lock": repeat({"lock": "account"}),
}
BULK = ("bulk_unique", "bulk_unique_connection")
BATCH = 1000
SETTINGS: dict[str, dict[str, Any]] = {"process": {"process": True}, "limited": {"global_concurrency": 4}}
OBSTACLES: dict[str, dict[str, Any]] = {
    "delayed": {"delay": 86_400},
    "unserved": {},
    "holder": {"lock": "held"},
    "locked": {"lock": "held"},
}

app = App("bench")
tallies: list[Tally] = []


async def noop(text: str) -> None:
    tallies[0].record(text)


def noop_sync(text: str) -> None:
    """Note the start in a file, because a child process cannot reach the tally."""
    os.write(_starts(), f"{text[:STAMP_LENGTH]}\n".encode())


@cache
def _starts() -> int:
    return os.open(os.environ["TENURE_BENCH_STARTS"], os.O_WRONLY | os.O_APPEND)


def _tally_starts(starts: IO[str], tally: Tally) -> None:
    while True:
        time.sleep(0.05)
        for line in starts.readlines():
            tally.record(line)


function: Callable[[str], Any] = noop_sync if KIND in ("def", "process") else noop
jobs = {name: app.job(name=name, **SETTINGS.get(KIND, {}))(function) for name in TYPES}


async def produce(url: str, orders: Iterator[Order]) -> None:
    unserved, keys = app.job(name="unserved")(noop), KEYS.get(KIND)

    async def enqueue(order: Order) -> None:
        for pause, name in order.jobs():
            if pause:
                await trio.sleep(pause)
            job = unserved if order.obstacle in ("unserved", "holder") else jobs[name]
            options = OBSTACLES[order.obstacle] if order.obstacle else keys and next(keys)
            await (job.options(**options) if options else job).enqueue(argument())

    async with app.open(store=url, jobs="none"):
        while order := await trio.to_thread.run_sync(next, orders, None):
            async with trio.open_nursery() as nursery:
                for _ in range(order.tasks):
                    nursery.start_soon(enqueue, order)


def produce_sync(url: str, orders: Iterator[Order]) -> None:
    os.environ["TENURE_STORE"] = url
    if KIND in BULK:
        produce_in_bulk(url, orders)
    else:
        produce_in_threads(orders, lambda name, text: jobs[name].enqueue_sync(text))


def produce_in_bulk(url: str, orders: Iterator[Order]) -> None:
    """Give each job a new unique key. With a connection, all batches of an order are one transaction."""
    job, keys = jobs[TYPES[0]], KEYS["unique"]
    connection = import_module("psycopg").connect(url) if KIND == "bulk_unique_connection" else None
    for order in orders:
        for start in range(0, order.each, BATCH):
            options = islice(keys, min(BATCH, order.each - start))
            app.enqueue_many_sync([job.options(connection=connection, **each).prepare(argument()) for each in options])
        if connection is not None:
            connection.commit()


async def work(url: str, tally: Tally) -> None:
    tallies.append(tally)
    with tempfile.TemporaryFile("r") as starts:
        if function is noop_sync:
            os.environ["TENURE_BENCH_STARTS"] = f"/proc/{os.getpid()}/fd/{starts.fileno()}"
            threading.Thread(target=_tally_starts, args=(starts, tally), daemon=True).start()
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
