"""xoscar with the client and the actor in one process, its closest equivalent of a local actor."""

import asyncio
import contextlib
import logging
import os
from collections.abc import AsyncIterator
from importlib.metadata import version

import xoscar
from _worker import BURST, Message, Stopwatch, free_port, goals, main

logging.disable(logging.CRITICAL)


class CountingActor(xoscar.StatelessActor):  # type: ignore[misc]
    """A counter, declared stateless so that xoscar runs `wait` concurrently with `add`."""

    def __init__(self) -> None:
        self.count = 0
        self.goal = 0
        self.reached = asyncio.Event()

    async def add(self, msg: Message) -> int:
        self.count += 1
        if self.count == self.goal:
            self.reached.set()
        return self.count

    async def wait(self, goal: int) -> None:
        if self.count < goal:
            self.goal = goal
            self.reached.clear()
            await self.reached.wait()


class StreamingActor(xoscar.StatelessActor):  # type: ignore[misc]
    def pid(self) -> int:
        return os.getpid()

    @xoscar.generator
    async def numbers(self, count: int) -> AsyncIterator[int]:
        for number in range(count):
            yield number


@contextlib.asynccontextmanager
async def pool(children: int = 0) -> AsyncIterator[str]:
    running = await xoscar.create_actor_pool(address=f"127.0.0.1:{free_port()}", n_process=children)
    async with running:
        yield running.external_address


async def _tell(watch: Stopwatch, n: int) -> int:
    batch = [Message(number, "label") for number in range(BURST)]
    goal = 0
    async with pool() as address:
        ref = await xoscar.create_actor(CountingActor, address=address, uid="tally")
        with watch:
            for goal in goals(n):
                for msg in batch:
                    await ref.add.tell(msg)
                await ref.wait(goal)
    return goal


async def _ask(watch: Stopwatch, n: int) -> None:
    msg = Message(1, "label")
    async with pool() as address:
        ref = await xoscar.create_actor(CountingActor, address=address, uid="tally")
        await ref.add(msg)
        with watch:
            for _ in range(n):
                await ref.add(msg)


async def _spawn_stop(watch: Stopwatch, n: int) -> None:
    async with pool() as address:
        with watch:
            for number in range(n):
                ref = await xoscar.create_actor(CountingActor, address=address, uid=f"tally-{number}")
                await xoscar.destroy_actor(ref)


async def _stream(watch: Stopwatch, n: int, *, in_child: bool) -> None:
    async with pool(children=in_child) as address:
        place = {"allocate_strategy": xoscar.allocate_strategy.RandomSubPool()} if in_child else {}
        ref = await xoscar.create_actor(StreamingActor, address=address, uid="source", **place)
        watch.others += [await ref.pid()] if in_child else []
        total = 0
        with watch:
            async for number in await ref.numbers(n):
                total += number
        assert total == n * (n - 1) // 2


def stream_ready(watch: Stopwatch, n: int) -> None:
    asyncio.run(_stream(watch, n, in_child=False))


def stream_child(watch: Stopwatch, n: int) -> None:
    asyncio.run(_stream(watch, n, in_child=True))


def tell(watch: Stopwatch, n: int) -> int:
    return asyncio.run(_tell(watch, n))


def ask(watch: Stopwatch, n: int) -> None:
    asyncio.run(_ask(watch, n))


def spawn_stop(watch: Stopwatch, n: int) -> None:
    asyncio.run(_spawn_stop(watch, n))


if __name__ == "__main__":
    main(version("xoscar"), {case.__name__: case for case in (tell, ask, spawn_stop, stream_ready, stream_child)})
