"""`aio.iterate` reads an asyncio iterable from Trio."""

import asyncio
import sys
from collections.abc import AsyncIterator

import anyio
import pytest
import trio

from actors import Actor, aio, method, open_system
from actors.testing import run_virtual

from ._loops import on_asyncio
from .test_asyncio_managers import from_trio


async def numbers(events, count=10**9, pause=0):
    try:
        for number in range(count):
            await asyncio.sleep(pause)
            events.append(number)
            yield number
    finally:
        await asyncio.sleep(0.001)
        events.append("closed")


@from_trio
async def test_a_break_has_read_no_further_item_and_waits_for_the_finally():
    events = []
    async with aio.iterate(numbers(events)) as items:
        assert [await anext(items), await anext(items)] == [0, 1]
        await trio.sleep(0.02)
    assert events == [0, 1, "closed"]
    with pytest.raises(trio.ClosedResourceError):
        await anext(items)


@from_trio
async def test_an_error_comes_unchanged_after_the_earlier_items():
    async def source():
        yield 1
        yield 2
        raise error

    seen, error = [], OSError("lost")
    with pytest.raises(OSError, match="lost") as caught:
        async with aio.iterate(source()) as items:
            async for item in items:
                seen.append(item)  # noqa: PERF401
    assert (seen, caught.value) == ([1, 2], error)


@from_trio
async def test_an_error_or_cancellation_of_the_block_closes_the_source_and_is_not_wrapped():
    events = []
    with pytest.raises(KeyError):
        async with aio.iterate(numbers(events)) as items:
            raise KeyError(await anext(items))
    with pytest.raises(trio.TooSlowError), trio.fail_after(0.05):
        async with aio.iterate(numbers(events, pause=1000)) as items:
            await anext(items)
    assert events == [0, "closed", "closed"]


@from_trio
async def test_an_error_of_the_cleanup_is_raised_by_the_block():
    async def source():
        try:
            yield 1
        finally:
            raise OSError("close")

    with pytest.raises(OSError, match="close"):
        async with aio.iterate(source()) as items:
            await anext(items)


@from_trio
async def test_a_timeout_around_one_read_loses_no_item():
    seen = []
    async with aio.iterate(numbers([], 3, pause=0.02)) as items:
        while None not in seen:
            with trio.move_on_after(0.003):
                seen.append(await anext(items, None))
    assert seen == [0, 1, 2, None]


@pytest.mark.parametrize("waits_in", ["source", "consumer"])
def test_the_timeout_of_a_generator_works(waits_in):
    async def source():
        async with asyncio.timeout(0.05):
            yield 1
            await asyncio.sleep(1000)

    async def main():
        async with aio.iterate(source()) as items:
            assert await anext(items) == 1
            await trio.sleep(0.1 if waits_in == "consumer" else 0)
            with pytest.raises(TimeoutError):
                await anext(items)

    trio.run(main)


@from_trio
async def test_a_generator_that_catches_its_timeouts_does_not_run_ahead():
    async def source():
        for number in range(100):
            made.append(number)
            try:
                async with asyncio.timeout(0.002):
                    yield number
            except TimeoutError:
                pass

    made = []
    async with aio.iterate(source()) as items:
        for number in range(3):
            assert await anext(items) == number
            await trio.sleep(0.03)
            assert len(made) <= number + 2


@from_trio
async def test_the_task_group_of_a_generator_works():
    async def fail(after):
        await asyncio.sleep(after)
        raise OSError("lost")

    async def source(after):
        async with asyncio.TaskGroup() as group:
            tasks.append(group.create_task(fail(after)))
            while True:
                yield 1
                await asyncio.sleep(1000)

    tasks = []
    async with aio.iterate(source(1000)) as items:
        await anext(items)
    assert tasks[0].cancelled()
    async with aio.iterate(source(0.01)) as items:
        await anext(items)
        await trio.sleep(0.05)
        with pytest.RaisesGroup(OSError):
            await anext(items)


@from_trio
async def test_an_iterator_that_is_no_generator_is_read_and_left_open():
    async def connect():
        reader = asyncio.StreamReader()
        reader.feed_data(b"a\nb\n")
        return reader

    reader = await aio.call_asyncio(connect())
    async with aio.iterate(reader) as lines:
        assert await anext(lines) == b"a\n"
    assert await aio.call_asyncio(reader.readline()) == b"b\n"


@from_trio
async def test_an_exit_in_the_source_reaches_the_reader():
    async def source():
        yield sys.exit(3)

    with pytest.raises(SystemExit):
        async with aio.iterate(source()) as items:
            await anext(items)


@from_trio
async def test_a_handler_and_a_pool_read_an_asyncio_generator():
    class Relay(Actor):
        @method
        async def relay(self) -> AsyncIterator[int]:
            async with aio.iterate(numbers(events)) as items:
                async for item in items:
                    yield item

        @method
        def double(self, number: int) -> int:
            return 2 * number

    events = []
    async with open_system() as system:
        pool = await system.pool(Relay, size=1)
        async with pool.stream(Relay.relay()) as items:
            assert await anext(items) == 0
        assert (await pool.ask(Relay.double(1)), events) == (2, [0, "closed"])
        async with aio.iterate(numbers([], 3)) as items:
            assert await pool.map(Relay.double, items) == [0, 2, 4]


@on_asyncio
async def test_on_asyncio_it_reads_and_closes_the_source_directly():
    async def limited():
        async with asyncio.timeout(0.01):
            yield 1

    events = []
    async with aio.iterate(numbers(events)) as items:
        await anext(items)
    assert events == [0, "closed"]
    with pytest.raises(TimeoutError):
        async with aio.iterate(limited()) as items:
            await asyncio.sleep(1000 * await anext(items))


async def leave_a_generator_inside_a_task_group():
    async def grouped():
        try:
            async with anyio.create_task_group():
                yield 1
        finally:
            events.append("closed")

    events = []
    async with aio.iterate(grouped()) as items:
        assert await anext(items) == 1
    assert events == ["closed"]


@on_asyncio
async def test_on_asyncio_leaving_a_generator_inside_an_anyio_task_group_raises_nothing():
    await leave_a_generator_inside_a_task_group()


def test_on_trio_leaving_a_generator_inside_an_anyio_task_group_raises_nothing():
    trio.run(leave_a_generator_inside_a_task_group)


def test_a_virtual_clock_waits_for_a_read_but_not_for_an_idle_source():
    async def main():
        async with aio.iterate(numbers([], pause=0.02)) as items:
            with trio.fail_after(5):
                assert await anext(items) == 0
            await trio.sleep(3600)
            assert await anext(items) == 1

    run_virtual(main)


async def test_mistakes_are_explained():
    coroutine = asyncio.sleep(0)
    with pytest.raises(TypeError, match=r"async iterable \(got coroutine\)\. Await it with aio\.call_asyncio"):
        aio.iterate(coroutine)
    coroutine.close()
    with pytest.raises(TypeError, match="Enter it first"):
        aiter(aio.iterate(numbers([])))
