"""The cases on Tenure. Child processes import this module."""

import os
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any, Final

import trio
from trio.lowlevel import checkpoint

from actors import Actor, Mailbox, Ref, System, aio, batched, method
from actors.node import in_process
from benchmarks._common._harness import Stopwatch
from benchmarks._peers._worker import cpu_time_of
from benchmarks.everyday._use import Side, expect, in_guest_system, in_system

AHEAD: Final = 16
SLOTS: Final = 8
BATCH: Final = 100
ITEMS_PER_STREAM: Final = 20


class Service(Actor):
    """The work of each method is trivial, so the cases measure what surrounds it."""

    @method
    def pid(self) -> int:
        return os.getpid()

    @method
    async def echo(self, number: int) -> int:
        return number

    @method
    async def on_demand(self, count: int) -> AsyncIterator[int]:
        for number in range(count):
            yield number

    @method(ahead=AHEAD)
    async def ready(self, count: int) -> AsyncIterator[int]:
        for number in range(count):
            yield number

    @method(ahead=4 * AHEAD)
    async def far_ahead(self, count: int) -> AsyncIterator[int]:
        for number in range(count):
            yield number

    @method(ahead=AHEAD)
    async def awaiting(self, count: int) -> AsyncIterator[int]:
        for number in range(count):
            await checkpoint()
            yield number

    @method(concurrent=1_000_000)
    async def shared(self, count: int) -> AsyncIterator[int]:
        for number in range(count):
            await checkpoint()
            yield number

    @method(concurrent=SLOTS)
    async def fetch(self, number: int) -> int:
        await checkpoint()
        return number

    @batched(BATCH)
    async def embed(self, numbers: list[int]) -> list[int]:
        await checkpoint()
        return numbers


async def _read(ref: Ref[Any], message: Any, count: int) -> None:
    total = 0
    async with ref.stream(message) as numbers:
        async for number in numbers:
            total += number
    expect(total, count * (count - 1) // 2)


async def _ask_all(ref: Ref[Any], request: Callable[[int], Any], count: int) -> None:
    total = 0
    for number in range(count):
        total += await ref.ask(request(number))
    expect(total, count * (count - 1) // 2)


def items(request: Callable[[int], Any], *, in_child: bool = False) -> Side:
    """One stream. The CPU time includes that of a child process."""
    return _one_caller(lambda ref, count: _read(ref, request(count), count), in_child)


def asks(request: Callable[[int], Any], *, in_child: bool = False) -> Side:
    """One caller that asks in a loop."""
    return _one_caller(lambda ref, count: _ask_all(ref, request, count), in_child)


def _one_caller(call: Callable[[Ref[Any], int], Any], in_child: bool) -> Side:
    async def run(system: System, watch: Stopwatch, count: int) -> None:
        ref = await system.spawn(in_process(Service) if in_child else Service)
        pid = await ref.ask(Service.pid())
        await call(ref, 10)
        before = cpu_time_of(pid)
        with watch:
            await call(ref, count)
        watch.cpu += cpu_time_of(pid) - before if in_child else 0

    return in_system(run)


def items_on_asyncio(request: Callable[[int], Any]) -> Side:
    """One stream that a task of asyncio reads."""

    async def run(system: System, watch: Stopwatch, count: int) -> None:
        ref = await aio.call(system.spawn(Service))
        with watch:
            await _read(ref, request(count), count)

    return in_guest_system(run)


async def _together(watch: Stopwatch, number: int, work: Callable[[], Awaitable[None]]) -> None:
    """Run `work` in `number` tasks, whose start and end are not timed."""
    begin, finished, end, left = trio.Event(), trio.Event(), trio.Event(), number

    async def run() -> None:
        nonlocal left
        await begin.wait()
        await work()
        if not (left := left - 1):
            finished.set()
        await end.wait()

    async with trio.open_nursery() as nursery:
        for _ in range(number):
            nursery.start_soon(run)
        await trio.sleep(0.01)
        with watch:
            begin.set()
            await finished.wait()
        end.set()


def callers(request: Callable[[int], Any], number: int) -> Side:
    """`number` callers that share the asks."""

    async def run(system: System, watch: Stopwatch, count: int) -> None:
        ref = await system.spawn(Service, mailbox=Mailbox(max(number, Mailbox().limit)))
        await _together(watch, number, partial(_ask_all, ref, request, max(1, count // number)))

    return in_system(run)


def streams(number: int) -> Side:
    """`number` readers of a concurrent stream that share the items, and open a new stream after every few."""

    async def read(ref: Ref[Any], count: int) -> None:
        for _ in range(max(1, count // ITEMS_PER_STREAM)):
            await _read(ref, Service.shared(ITEMS_PER_STREAM), ITEMS_PER_STREAM)

    async def run(system: System, watch: Stopwatch, count: int) -> None:
        ref = await system.spawn(Service)
        await _together(watch, number, partial(read, ref, count // number))

    return in_system(run)
