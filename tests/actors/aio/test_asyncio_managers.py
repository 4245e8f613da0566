"""`aio.enter(function, loop="asyncio")` holds an asyncio context manager around Trio code."""

import asyncio
from contextlib import asynccontextmanager, nullcontext
from functools import partial

import pytest
import trio

from actors import Actor, InvalidSetting, aio, open_system
from actors.testing import run_virtual

from ._loops import on_any_loop, on_asyncio


class Pool:
    """Like that of asyncpg, it binds itself to the loop on which it is created, and its exit awaits."""

    def __init__(self, events, *, suppresses=False):
        self.loop, self.events, self.suppresses = asyncio.get_running_loop(), events, suppresses

    async def __aenter__(self):
        self.task = asyncio.current_task()
        await asyncio.sleep(0.001)
        return self

    async def __aexit__(self, kind, *_):
        assert asyncio.current_task() is self.task
        await asyncio.sleep(0.001)
        self.events.append(kind)
        return self.suppresses

    async def execute(self, query):
        assert asyncio.get_running_loop() is self.loop
        self.events.append(query)


def from_trio(test):
    """Run a Trio test by itself, and as a guest of each asyncio loop."""

    async def main():
        await aio.call(test())

    return on_any_loop(main)


def enter(function, *args, **kwargs):
    return aio.enter(partial(function, *args, **kwargs), loop="asyncio")


@from_trio
async def test_pool_stays_open_for_the_backlog():
    async def writer(inbox, pool):
        async for query in inbox:
            await aio.call_asyncio(pool.execute(query))

    events = []
    async with open_system() as system:
        ref = await system.spawn(writer, await system.enter(enter(Pool, events)))
        ref.tell("insert")
        ref.tell("update")
    assert events == ["insert", "update", None]


@from_trio
async def test_manager_sees_the_exception_and_can_suppress_it():
    events = []
    with pytest.raises(KeyError):
        async with enter(Pool, events):
            raise KeyError
    async with enter(Pool, events, suppresses=True):
        raise ValueError
    assert events == [KeyError, ValueError]


@from_trio
async def test_manager_cleans_up_after_a_cancellation_and_cannot_suppress_it():
    events = []
    for suppresses in (False, True):
        with trio.CancelScope() as scope:
            async with enter(Pool, events, suppresses=suppresses):
                scope.cancel()
                await trio.sleep_forever()
        assert scope.cancelled_caught
    assert events == [asyncio.CancelledError] * 2


@from_trio
async def test_cancellation_interrupts_an_entry_or_exit_that_hangs():
    @asynccontextmanager
    async def hanging(step, token, scope):
        if step == "exit":
            yield
        token.run_sync_soon(scope.cancel)
        await asyncio.Event().wait()
        yield

    for step in ("entry", "exit"):
        with trio.CancelScope() as scope:
            async with enter(hanging, step, trio.lowlevel.current_trio_token(), scope):
                assert step == "exit"
        assert scope.cancelled_caught


@from_trio
async def test_errors_of_the_manager_are_not_wrapped():
    @asynccontextmanager
    async def failing(step):
        if step == "exit":
            yield
        raise KeyError(step)

    for step in ("entry", "exit"):
        with pytest.raises(KeyError, match=step):
            async with enter(failing, step):
                pass


@from_trio
async def test_manager_that_cancels_its_block_exits_after_it():
    @asynccontextmanager
    async def expiring():
        try:
            async with asyncio.timeout(0):
                yield
        finally:
            events.append("manager")

    async def block():
        try:
            await trio.sleep_forever()
        finally:
            with trio.CancelScope(shield=True):
                await trio.sleep(0.01)
            events.append("block")

    events = []
    with pytest.raises(TimeoutError):
        async with enter(expiring):
            await block()
    assert events == ["block", "manager"]


@on_asyncio
async def test_asyncio_caller_enters_the_manager_itself():
    async with enter(Pool, []) as pool:
        assert pool.task is asyncio.current_task()


def test_virtual_clock_waits_only_for_entry_and_exit():
    async def main():
        async with enter(Pool, events):
            await trio.sleep(3600)

    events = []
    run_virtual(main)
    assert events == [None]


@on_any_loop
async def test_wrong_arguments_name_the_remedy():
    for manager, loop, error, text in (
        (nullcontext(), "asyncio", TypeError, "pass a function"),
        (nullcontext, "trio", TypeError, 'loop="asyncio"'),
        (nullcontext, "uvloop", InvalidSetting, "got 'uvloop'"),
    ):
        with pytest.raises(error, match=text):
            async with aio.enter(manager, loop=loop):
                pass


class Session:
    """Like that of aiohttp, it awaits nothing before its exit."""

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        await asyncio.sleep(0.001)


@from_trio
async def test_error_of_an_unwrapped_manager_names_the_remedy():
    class Fetcher(Actor):
        async def started(self):
            await self.context.enter(Session())

    with pytest.raises((RuntimeError, TypeError), match='loop="asyncio"'):
        async with open_system() as system:
            await system.enter(Session())
    with pytest.RaisesGroup(pytest.RaisesExc(match='loop="asyncio"'), flatten_subgroups=True):
        async with open_system() as system:
            await system.spawn(Fetcher)
