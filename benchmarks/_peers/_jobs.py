"""The protocol of the job scripts. It runs in each library's environment, so it uses only the standard library.

A script is started as `SCRIPT producer|worker URL`. It answers each input line with one line of JSON.

    producer    `ready`; `enqueue JOBS TASKS PAUSE` enqueues one job at a time from each task
    worker      `ready` creates the schema; `start`; `wait JOBS` waits until this many have run in total; `count`
"""

from __future__ import annotations

import json
import os
import random
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

_STAMP_LENGTH = 24
_PADDING = os.urandom(500).hex()


class Order(NamedTuple):
    """`tasks` concurrent producers each enqueue `each` jobs. Before each, they sleep for about `pause` seconds."""

    each: int
    tasks: int
    pause: float

    def pauses(self) -> Iterator[float]:
        """Yield the pause before each job of one task. They vary, to cover every phase of a worker's polling."""
        return (self.pause and self.pause * random.uniform(1, 1.25) for _ in range(self.each))


def argument() -> str:
    """Return 1 KiB of text that starts with the current time."""
    return f"{time.monotonic():{_STAMP_LENGTH}.6f}{_PADDING}"


class Tally:
    """Counts the jobs that a worker has started. `record` is the body of the job."""

    def __init__(self) -> None:
        self.latencies: list[float] = []
        self._goal = 0
        self._reached = threading.Event()

    def record(self, text: str | bytes) -> None:
        self.latencies.append(time.monotonic() - float(text[:_STAMP_LENGTH]))
        if len(self.latencies) >= self._goal > 0:
            self._reached.set()

    def wait(self, goal: int) -> None:
        self._goal = goal
        while len(self.latencies) < goal:
            self._reached.wait()
            self._reached.clear()


def produce_in_threads(orders: Iterator[Order], enqueue: Callable[[str], object]) -> None:
    """Serve orders with a blocking function."""

    def produce(order: Order) -> None:
        for pause in order.pauses():
            if pause:
                time.sleep(pause)
            enqueue(argument())

    with ThreadPoolExecutor(16) as threads:  # The threads outlive an order, and so do their connections.
        for order in orders:
            list(threads.map(produce, [order] * order.tasks))


async def produce_in_tasks(orders: Iterator[Order], enqueue: Callable[[int, str], Awaitable[object]]) -> None:
    """Serve orders on asyncio. `enqueue` also receives the number of its task."""
    import asyncio

    async def produce(order: Order, task: int) -> None:
        for pause in order.pauses():
            if pause:
                await asyncio.sleep(pause)
            await enqueue(task, argument())

    while order := await asyncio.to_thread(next, orders, None):
        await asyncio.gather(*(produce(order, task) for task in range(order.tasks)))


def main(
    version: str,
    *,
    produce: Callable[[str, Iterator[Order]], None],
    work: Callable[[str, Tally], None],
    count_unfinished: Callable[[str], int],
    install: Callable[[str], None] = lambda _: None,
) -> None:
    """Play the role that the command line names. Each function takes the URL, and `work` never returns."""
    role, url = sys.argv[1:]
    out = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # keep library output out of the reply stream

    def reply(**fields: object) -> None:
        print(json.dumps({"pid": os.getpid(), "version": version, **fields}), file=out, flush=True)

    def orders() -> Iterator[Order]:
        for command, *numbers in map(str.split, sys.stdin):
            if command == "enqueue":
                yield Order(int(numbers[0]) // int(numbers[1]), int(numbers[1]), float(numbers[2]))
            reply()

    def answer_for_worker() -> None:
        try:
            for command, *numbers in map(str.split, sys.stdin):
                if command == "start":
                    started.set()
                elif command == "wait":
                    tally.wait(int(numbers[0]))
                counts = (
                    {"unfinished": count_unfinished(url), "latencies": tally.latencies} if command == "count" else {}
                )
                reply(**counts)
        finally:
            os._exit(0)

    if role == "producer":
        produce(url, orders())
    else:
        tally, started = Tally(), threading.Event()
        install(url)
        threading.Thread(target=answer_for_worker, daemon=True).start()
        started.wait()
        work(url, tally)
