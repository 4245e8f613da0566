"""The same cases as a program would write them with asyncio's queues and futures, without supervision."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

from benchmarks._common._harness import Stopwatch
from benchmarks.everyday._use import Side, expect, on_asyncio
from benchmarks.methods._tenure import AHEAD, BATCH, SLOTS

type Requests = asyncio.Queue[tuple[int, asyncio.Future[int]]]


def items(*, awaits: bool) -> Side:
    """A task runs the generator, and passes its items through a bounded queue."""

    async def numbers(count: int) -> AsyncIterator[int]:
        for number in range(count):
            if awaits:
                await asyncio.sleep(0)
            yield number

    async def produce(queue: asyncio.Queue[int | None], count: int) -> None:
        async for number in numbers(count):
            await queue.put(number)
        await queue.put(None)

    async def run(watch: Stopwatch, count: int) -> None:
        queue, total = asyncio.Queue[int | None](AHEAD), 0
        with watch:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(produce(queue, count))
                while (number := await queue.get()) is not None:
                    total += number
        expect(total, count * (count - 1) // 2)

    return on_asyncio(run)


async def _work(requests: Requests) -> None:
    while True:
        number, reply = await requests.get()
        await asyncio.sleep(0)
        reply.set_result(number)


async def _batch(requests: Requests) -> None:
    while True:
        batch = [await requests.get()]
        while len(batch) < BATCH and not requests.empty():
            batch.append(requests.get_nowait())
        await asyncio.sleep(0)
        for number, reply in batch:
            reply.set_result(number)


def _callers(serve: Callable[[Requests], Awaitable[None]], servers: int, number: int) -> Side:
    async def ask(requests: Requests, number: int) -> int:
        reply = asyncio.get_running_loop().create_future()
        await requests.put((number, reply))
        return await reply

    async def ask_all(requests: Requests, count: int) -> None:
        total = 0
        for number in range(count):
            total += await ask(requests, number)
        expect(total, count * (count - 1) // 2)

    async def run(watch: Stopwatch, count: int) -> None:
        requests: Requests = asyncio.Queue(1024)
        serving = [asyncio.ensure_future(serve(requests)) for _ in range(servers)]
        asking = asyncio.gather(*(ask_all(requests, max(1, count // number)) for _ in range(number)))
        with watch:  # The tasks exist already, as on Tenure's side.
            await asking
        for task in serving:
            task.cancel()

    return on_asyncio(run)


def concurrent(callers: int) -> Side:
    """Worker tasks share a queue of requests."""
    return _callers(_work, SLOTS, callers)


def batched(callers: int) -> Side:
    """One task takes all the requests that are queued."""
    return _callers(_batch, 1, callers)
