"""Requests and one-way messages, against asyncio's queues."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import trio

from actors import Actor, Call, Ref, System, aio, method
from benchmarks._common._harness import Stopwatch
from benchmarks.everyday._tallies import Add, PlainTally, SuspendingTally, Tally, tally_function
from benchmarks.everyday._use import Side, Use, expect, in_guest_system, in_system, on_asyncio


async def _count_to(count: int, add: Callable[[int], Awaitable[int]], watch: Stopwatch) -> None:
    with watch:
        for _ in range(count - 1):
            await add(1)
        expect(await add(1), count)


def _asks(body: Callable, message: Callable[[int], object]) -> Side:
    async def run(system: System, watch: Stopwatch, count: int) -> None:
        tally = await system.spawn(body)
        await _count_to(count, lambda number: tally.ask(message(number)), watch)

    return in_system(run)


def _asks_from_asyncio(message: Callable[[int], object]) -> Side:
    async def run(system: System, watch: Stopwatch, count: int) -> None:
        tally = await aio.call(system.spawn(Tally))
        await _count_to(count, lambda number: aio.ask(tally, message(number)), watch)

    return in_guest_system(run)


def _plain_asks(start: Callable[[], PlainTally] = PlainTally) -> Side:
    async def run(watch: Stopwatch, count: int) -> None:
        await _count_to(count, start().ask, watch)

    return on_asyncio(run)


class _Relay(Actor[Call["_Relay"]]):
    async def started(self) -> None:
        self.tally = await self.context.spawn(Tally)

    @method
    async def add(self, number: int) -> int:
        return await self.tally.ask(Tally.add_async(number))


class _Returner(Actor[Call["_Returner"]]):
    def __init__(self, finished: trio.Event) -> None:
        self.finished = finished

    @method
    async def ball(self, remaining: int, sender: Ref) -> None:
        if remaining == 0:
            self.finished.set()
        else:
            await sender.send(_Returner.ball(remaining - 1, self.context.ref))


@in_system
async def _ping_pong(system: System, watch: Stopwatch, count: int) -> None:
    finished = trio.Event()
    ping, pong = [await system.spawn(_Returner, finished) for _ in range(2)]
    with watch:
        await ping.send(_Returner.ball(count, pong))
        await finished.wait()


@on_asyncio
async def _plain_ping_pong(watch: Stopwatch, count: int) -> None:
    async def ball(remaining: int) -> None:
        if remaining == 0:
            finished.set()
        else:
            await pair[remaining % 2].queue.put((remaining - 1, None))

    finished, pair = asyncio.Event(), (PlainTally(ball), PlainTally(ball))
    with watch:
        await ball(count + 1)
        await finished.wait()


@in_system
async def _sends(system: System, watch: Stopwatch, count: int) -> None:
    tally = await system.spawn(Tally)
    with watch:
        for _ in range(count):
            await tally.send(Tally.add_async(1))
        expect(await tally.ask(Tally.add(0)), count)


@on_asyncio
async def _plain_sends(watch: Stopwatch, count: int) -> None:
    tally = PlainTally()
    with watch:
        for _ in range(count):
            await tally.queue.put((1, None))
        expect(await tally.ask(0), count)


USES: Final = (
    Use("ask_def", "ask a `def` method / a queue", 20_000, _asks(Tally, Tally.add), _plain_asks()),
    Use("ask_async", "ask an `async def` method / a queue", 20_000, _asks(Tally, Tally.add_async), _plain_asks(), 2),
    Use(
        "ask_suspending",
        "ask a method that yields once / a queue",
        20_000,
        _asks(Tally, Tally.add_after_trio),
        _plain_asks(SuspendingTally),
        0.7,
    ),
    Use("ask_function", "ask a function actor / a queue", 20_000, _asks(tally_function, Add), _plain_asks(), 2),
    Use(
        "ask_relayed",
        "ask through a second actor / two queues",
        10_000,
        _asks(_Relay, _Relay.add),
        _plain_asks(lambda: PlainTally(PlainTally().ask)),
    ),
    Use("ping_pong", "ping-pong of `async def` methods / two queues", 20_000, _ping_pong, _plain_ping_pong, 1.2),
    Use("send", "send to an `async def` method / a queue", 50_000, _sends, _plain_sends),
    Use("aio_def", "`aio.ask` a `def` method / a queue", 10_000, _asks_from_asyncio(Tally.add), _plain_asks()),
    Use(
        "aio_async",
        "`aio.ask` an `async def` method / a queue",
        3000,
        _asks_from_asyncio(Tally.add_async),
        _plain_asks(),
        1.3,
    ),
    Use(
        "aio_awaiting",
        "`aio.ask` a method that awaits asyncio / a queue",
        1500,
        _asks_from_asyncio(Tally.add_after_asyncio),
        _plain_asks(SuspendingTally),
        0.13,
    ),
)
