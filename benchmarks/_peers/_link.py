"""Workloads of `benchmarks.links` for Trio and asyncio. Uses only the standard library, since peers import it.

    python tcp_link.py              client; uses the protocol of `_worker.py`
    python tcp_link.py serve        server; prints its address and exits at end of input

Each script subclasses `Link` and calls `main` with its event loop's run function.
"""

import asyncio
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from math import ceil
from typing import Any

from _worker import Stopwatch, main as serve_cases

SMALL = b"x" * 100
LARGE = b"x" * 1024**2

ASKERS = 4
"""Concurrent callers in the latency workloads."""

Call = Callable[[], Awaitable[None]]


class Link(ABC):
    """A client connection to the server process."""

    @abstractmethod
    async def ask(self, body: bytes) -> object:
        """Send `body` and wait for its echo."""

    @abstractmethod
    async def send(self, body: bytes) -> object:
        """Send `body` one way, waiting only for backpressure."""

    @abstractmethod
    async def flush(self) -> object:
        """Wait until the server has received all one-way messages."""

    @abstractmethod
    async def run_concurrently(self, calls: Sequence[Call]) -> object:
        """Run `calls` concurrently and wait for all of them."""

    async def ask_all(self, body: bytes, each: int, askers: int) -> None:
        """Run `askers` concurrent tasks that make `each` sequential requests apiece."""

        async def asker() -> None:
            for _ in range(each):
                await self.ask(body)

        await self.run_concurrently([asker] * askers)


class AsyncioLink(Link):
    """A link that runs on asyncio."""

    async def run_concurrently(self, calls: Sequence[Call]) -> None:
        await asyncio.gather(*(call() for call in calls))


Connect = Callable[[str], AbstractAsyncContextManager[Link]]


async def _asks(askers: int, link: Link, watch: Stopwatch, n: int) -> int:
    each = max(1, n // askers)
    with watch:
        await link.ask_all(SMALL, each, askers)
    return each * askers


async def _one_way(body: bytes, link: Link, watch: Stopwatch, n: int) -> int:
    with watch:
        for _ in range(n):
            await link.send(body)
        await link.flush()
    return n


async def _latency(streams: int, link: Link, watch: Stopwatch, n: int) -> int:
    """Measure request latency, and the throughput of `streams` concurrent bulk senders."""
    seconds: list[float] = []
    each, ready, sent = max(1, n // ASKERS), 0, 0

    async def asker() -> None:
        nonlocal ready
        for _ in range(each):
            since = time.perf_counter()
            await link.ask(SMALL)
            seconds.append(time.perf_counter() - since)
        ready += 1

    async def stream() -> None:
        nonlocal sent
        while ready < ASKERS:
            await link.send(LARGE)
            sent += len(LARGE)

    with watch:
        await link.run_concurrently([asker] * ASKERS + [stream] * streams)
    await link.flush()
    seconds.sort()
    watch.extra = {f"p{share}": seconds[ceil(share / 100 * len(seconds)) - 1] for share in (50, 99)}
    watch.extra["streamed"] = sent / watch.wall
    return len(seconds)


LOADS = {
    "ask_1": partial(_asks, 1),
    "ask_16": partial(_asks, 16),
    "ask_256": partial(_asks, 256),
    "oneway_100B": partial(_one_way, SMALL),
    "oneway_1M": partial(_one_way, LARGE),
    "ask_alone": partial(_latency, 0),
    "ask_beside_1M": partial(_latency, 1),
}


def run_asyncio(body: Callable[..., Any], *args: Any) -> Any:
    """Run `body` on asyncio, with the calling convention of `trio.run`."""
    return asyncio.run(body(*args))


def main(version: str, run: Callable[..., Any], serve: Callable[[], Awaitable[None]], connect: Connect) -> None:
    """Run as the server, or start the server and run as the client."""
    if sys.argv[1:] == ["serve"]:
        run(serve)
        return
    command = [sys.executable, "-B", sys.argv[0], "serve"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as other:
        assert other.stdout is not None
        address = other.stdout.readline().strip()

        async def body(load: Callable[[Link, Stopwatch, int], Awaitable[int]], watch: Stopwatch, n: int) -> int:
            async with connect(address) as link:
                await link.ask(SMALL)
                return await load(link, watch, n)

        def case(load: Callable[[Link, Stopwatch, int], Awaitable[int]], watch: Stopwatch, n: int) -> int:
            watch.others = [other.pid]
            done: int = run(body, load, watch, n)
            return done

        serve_cases(version, {name: partial(case, load) for name, load in LOADS.items()})
