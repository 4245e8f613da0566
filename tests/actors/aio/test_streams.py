"""Streams that are read on asyncio, and in other threads."""

import asyncio
from collections.abc import AsyncIterator

import anyio
import pytest
import trio

from actors import Actor, AskCycle, aio, method
from actors.app import App

from ._loops import on_asyncio


class Source(Actor):
    closed = 0

    @method(raises=KeyError)
    async def count(self, count: int, pause: float = 0, fails: bool = False) -> AsyncIterator[int]:
        try:
            for number in range(count):
                if pause:
                    await trio.sleep(pause)
                yield number
        finally:
            self.closed += 1
        if fails:
            raise KeyError

    @method(concurrent=4, ahead=16)
    async def hurry(self, count: int, awaits: bool) -> AsyncIterator[int]:
        for number in range(count):
            if awaits:
                await trio.lowlevel.checkpoint()
            yield number

    @method
    async def closings(self) -> int:
        return self.closed


async def read_all(stream):
    async with stream as items:
        return [item async for item in items]


async def check_reading(source, ask):
    for message in Source.count(200), Source.hurry(200, False), Source.hurry(200, True):
        assert await read_all(source.stream(message)) == list(range(200))
    got = []
    with pytest.raises(KeyError):
        async with source.stream(Source.count(3, pause=0.02, fails=True)) as items:
            while True:
                try:
                    got.append(await asyncio.wait_for(anext(items), 0.003))
                except TimeoutError:
                    pass
    assert got == [0, 1, 2]
    async with source.stream(Source.count(200)) as items:
        await anext(items)
        for wait in ask, lambda message: asyncio.gather(ask(message)), lambda m: asyncio.create_task(ask(m)):
            with pytest.raises(AskCycle):
                await asyncio.wait_for(wait(Source.closings()), 30)
    assert await ask(Source.closings()) == 3


@on_asyncio
async def test_a_task_of_asyncio_reads_a_stream():
    async with aio.open_system() as system:
        source = await aio.call(system.spawn(Source))
        await check_reading(source, lambda message: aio.ask(source, message))


@on_asyncio
async def test_an_apps_ref_streams_on_its_own_loop_and_on_another():
    app = App("streams", store="embedded:")
    app.actor(Source)
    for is_other_thread in False, True:
        async with app.open():

            async def check():
                await check_reading(source := app.ref(Source), source.ask)

            await (asyncio.to_thread(asyncio.run, check()) if is_other_thread else check())


@on_asyncio
async def test_the_tasks_of_a_task_group_around_the_loop_may_ask():
    async with aio.open_system() as system:
        source = await aio.call(system.spawn(Source))
        async with source.stream(Source.count(3, pause=0.01)) as items, asyncio.TaskGroup() as tasks:
            asks = [tasks.create_task(aio.ask(source, Source.closings())) async for _ in items]
        assert [each.result() for each in asks] == [1, 1, 1]


@on_asyncio
async def test_a_stream_that_is_always_ready_can_be_cancelled():
    async with aio.open_system() as system:
        source = await aio.call(system.spawn(Source))
        for message in Source.count(10**9), Source.hurry(10**9, False), Source.hurry(10**9, True):
            with anyio.move_on_after(0.02) as scope:
                await read_all(source.stream(message))
            assert scope.cancelled_caught
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(read_all(source.stream(message)), 0.02)
        assert await aio.ask(source, Source.closings()) <= 2


@on_asyncio
async def test_the_block_can_be_inside_a_generator_that_another_task_reads():
    async with aio.open_system() as system:
        sources = await aio.call(system.per_key(lambda key: Source()))

        async def body():
            async with sources.stream("a", Source.count(100)) as items:
                async for item in items:
                    yield item  # noqa: ASYNC119

        lines = body()
        assert [await asyncio.ensure_future(anext(lines)) for _ in range(2)] == [0, 1]
        await lines.aclose()
        assert await aio.call(sources.ask("a", Source.closings())) == 1
