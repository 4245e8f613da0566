"""The protocol of the job scripts. It runs in each library's environment, so it uses only the standard library.

A script is started as `SCRIPT ROLE URL`, and has `TENURE_BENCH_TYPES` job types. It answers each input line with one
line of JSON.

    producer    `ready`; `enqueue JOBS TASKS PAUSE [OBSTACLE]` enqueues one job at a time from each task
    sync        the same, with the library's blocking call
    worker      `install` creates the schema; `start`; `wait JOBS` waits until this many have run in total;
                `count JOBS` reports the runs, the unfinished jobs, and the median latency of the last JOBS
"""

import json
import os
import random
import statistics
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

TYPES = [f"noop_{number}" for number in range(int(os.environ.get("TENURE_BENCH_TYPES", "1")))]

STAMP_LENGTH = 24
_PADDING = os.urandom(500).hex()


class Order(NamedTuple):
    """`tasks` concurrent producers each enqueue `each` jobs, about `pause` seconds apart.

    Only Tenure's script has an `obstacle`, which makes them jobs that do not run: "delayed", "unserved",
    "holder" (unserved, with a lock key) or "locked" (waiting for that key).
    """

    each: int
    tasks: int
    pause: float
    obstacle: str = ""

    def jobs(self) -> Iterator[tuple[float, str]]:
        """Yield the sleep before each job of one task, and its type. Sleeps vary, to cover every phase of a poll."""
        due = time.monotonic()
        for number in range(self.each):
            due += self.pause and self.pause * random.uniform(0.88, 1.12)
            yield self.pause and max(0.0, due - time.monotonic()), TYPES[number % len(TYPES)]


def argument() -> str:
    """Return 1 KiB of text that starts with the current time."""
    return f"{time.monotonic():{STAMP_LENGTH}.6f}{_PADDING}"


class Tally:
    """Counts the jobs that a worker has started. `record` is the body of the job."""

    def __init__(self) -> None:
        self.latencies: list[float] = []
        self._goal = 0
        self._reached = threading.Event()

    def record(self, text: str | bytes) -> None:
        self.latencies.append(time.monotonic() - float(text[:STAMP_LENGTH]))
        if len(self.latencies) >= self._goal > 0:
            self._reached.set()

    def wait(self, goal: int) -> None:
        self._goal = goal
        while len(self.latencies) < goal:
            self._reached.wait()
            self._reached.clear()


def produce_in_threads(orders: Iterator[Order], enqueue: Callable[[str, str], object]) -> None:
    """Serve orders with a blocking function of the job's type and argument."""

    def produce(order: Order) -> None:
        for pause, name in order.jobs():
            if pause:
                time.sleep(pause)
            enqueue(name, argument())

    with ThreadPoolExecutor(16) as threads:  # The threads outlive an order, and so do their connections.
        for order in orders:
            list(threads.map(produce, [order] * order.tasks))


async def produce_in_tasks(orders: Iterator[Order], enqueue: Callable[[int, str, str], Awaitable[object]]) -> None:
    """Serve orders on asyncio. `enqueue` first receives the number of its task."""
    import asyncio

    async def produce(order: Order, task: int) -> None:
        for pause, name in order.jobs():
            if pause:
                await asyncio.sleep(pause)
            await enqueue(task, name, argument())

    while order := await asyncio.to_thread(next, orders, None):
        await asyncio.gather(*(produce(order, task) for task in range(order.tasks)))


def main(
    version: str,
    *,
    produce: Callable[[str, Iterator[Order]], None],
    produce_sync: Callable[[str, Iterator[Order]], None] | None = None,
    work: Callable[[str, Tally], None],
    count_unfinished: Callable[[str], int],
    install: Callable[[str], None] = lambda _: None,
) -> None:
    """Play the role that the command line names. Each function takes the URL, and `work` never returns.

    A library whose only call blocks needs no `produce_sync`.
    """
    role, url = sys.argv[1:]
    out = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # keep library output out of the reply stream

    def reply(**fields: object) -> None:
        print(json.dumps({"pid": os.getpid(), "version": version, **fields}), file=out, flush=True)

    def orders() -> Iterator[Order]:
        for command, *words in map(str.split, sys.stdin):
            if command == "enqueue":
                yield Order(int(words[0]) // int(words[1]), int(words[1]), float(words[2]), *words[3:])
            reply()

    def answer_for_worker() -> None:
        try:
            for command, *numbers in map(str.split, sys.stdin):
                counts = {}
                if command == "install":
                    install(url)
                elif command == "start":
                    started.set()
                elif command == "wait":
                    tally.wait(int(numbers[0]))
                elif command == "count":
                    latency = statistics.median(tally.latencies[-int(numbers[0]) :])
                    counts = {"unfinished": count_unfinished(url), "runs": len(tally.latencies), "latency": latency}
                reply(**counts)
        finally:
            os._exit(0)

    if role == "producer":
        produce(url, orders())
    elif role == "sync":
        (produce_sync or produce)(url, orders())
    else:
        tally, started = Tally(), threading.Event()
        threading.Thread(target=answer_for_worker, daemon=True).start()
        started.wait()
        work(url, tally)
