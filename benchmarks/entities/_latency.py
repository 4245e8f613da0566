"""The worker process that measures the delays of topics, of workflow steps and of calls from outside the app.

With `subscribe COUNT MESSAGES` as its arguments, it is the second process of a topic's case.
"""

import asyncio
import json
import os
import sqlite3
import sys
import tempfile
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from statistics import median
from typing import Any, Final
from unittest import mock

from actors import handles
from actors.app import App, JobEnded
from actors.entities import Entity
from benchmarks._peers._worker import Stopwatch, main

PAUSE: Final = 0.05
"""Seconds between messages."""

app = App("latency")
times = app.topic("times", float)
statements: list[str] = []


@app.job
async def step() -> None: ...


@dataclass
class Command:
    name: str


@app.entity
class Clock(Entity[Command | JobEnded, float]):
    @handles(Command)
    def run(self, msg: Command) -> None:
        self.state = time.monotonic()  # The processes of a machine share this clock.
        if msg.name == "publish":
            self.publish(times, self.state)
        elif msg.name == "step":
            self.enqueue(step)

    @handles(JobEnded)
    def ended(self, msg: JobEnded) -> None:
        self.publish(times, time.monotonic() - self.state)


@asynccontextmanager
async def subscribers(count: int, messages: int) -> AsyncGenerator[Awaitable[list[list[float]]]]:
    """Yield what returns the delays of each subscriber's messages."""

    async def read(updates: AsyncIterator[float]) -> list[float]:
        return [-(await anext(updates)) + time.monotonic() for _ in range(messages)]

    async with AsyncExitStack() as stack:
        entered = [await stack.enter_async_context(times.subscribe("a")) for _ in range(count)]
        yield asyncio.gather(*map(read, entered))


async def second_process(count: int, messages: int) -> None:
    async with app.open(), subscribers(count, messages) as delays:
        print("ready", flush=True)
        statements.clear()
        print(json.dumps([await delays, len(statements)]), flush=True)
        await asyncio.to_thread(sys.stdin.read)  # Its backends must stay until their CPU time has been read.


async def topic(count: int, watch: Stopwatch, n: int) -> list[float]:
    command = "-m", "benchmarks.entities._latency", "subscribe", str(count // 2), str(n)
    pipe = asyncio.subprocess.PIPE
    other = await asyncio.create_subprocess_exec(sys.executable, *command, stdin=pipe, stdout=pipe, limit=10**8)
    assert other.stdout is not None
    async with subscribers(count // 2, n) as own:
        await other.stdout.readline()
        statements.clear()
        with watch:
            began = time.process_time()
            for _ in range(n):
                await asyncio.gather(app.ref(Clock, "a").send(Command("publish")), asyncio.sleep(PAUSE))
            delays, its_statements = json.loads(await other.stdout.readline())
            delays += await own
            own_time = time.process_time() - began
    watch.extra["database_work"] = (watch.cpu - own_time if watch.server else len(statements) + its_statements) / n
    await other.communicate(b"\n")
    return [delay for each in delays for delay in each]


async def workflow(watch: Stopwatch, n: int) -> list[float]:
    async with times.subscribe("a") as durations:
        with watch:
            return [await app.ref(Clock, "a").send(Command("step")) or await anext(durations) for _ in range(n)]


async def outside(watch: Stopwatch, n: int) -> list[float]:
    caller = App(app.name)
    caller.entity(Clock)

    def call() -> float:
        time.sleep(PAUSE)
        began = time.monotonic()
        caller.ref(Clock, "a").send_sync(Command("write"))
        return time.monotonic() - began

    with watch:
        delays = [await asyncio.to_thread(call) for _ in range(n)]
    caller.disconnect()
    return delays


def run_case(store: str, measure: Callable[[Stopwatch, int], Awaitable[list[float]]], watch: Stopwatch, n: int) -> None:
    async def run() -> None:
        async with app.open():
            watch.extra["latency_ms"] = 1000 * median(await measure(watch, n))

    with tempfile.TemporaryDirectory() as folder:
        os.environ["TENURE_STORE"] = f"sqlite:{folder}/app.db"
        if store == "postgres":
            os.environ["TENURE_STORE"] = os.environ["TENURE_BENCH_POSTGRES"]
            watch.server = int(os.environ["TENURE_BENCH_POSTGRES_PID"])
        asyncio.run(run())


def counting(connect: Callable[..., sqlite3.Connection], *args: Any, **kwargs: Any) -> sqlite3.Connection:
    connection = connect(*args, **kwargs)
    connection.set_trace_callback(statements.append)
    return connection


MEASURES: Final[dict[str, Callable[[Stopwatch, int], Awaitable[list[float]]]]] = {
    "topic_1000": partial(topic, 1000),
    "topic_2": partial(topic, 2),
    "step": workflow,
    "outside": outside,
}
CASES: Final[dict[str, Callable[[Stopwatch, int], int | None]]] = {
    f"{store}_{name}": partial(run_case, store, measure)
    for store in ("sqlite", "postgres")
    for name, measure in MEASURES.items()
}

if __name__ == "__main__":
    with mock.patch("sqlite3.connect", partial(counting, sqlite3.connect)):
        if sys.argv[1:2] == ["subscribe"]:
            asyncio.run(second_process(*map(int, sys.argv[2:])))
        else:
            main("checkout", CASES)
