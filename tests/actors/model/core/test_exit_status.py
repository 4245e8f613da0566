"""A shutdown that interrupts a program neither hides its `sys.exit`, nor gives advice that it cannot follow."""

import sys
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
import trio

from actors import ActorStopped, Child, one_for_one, open_system
from lifecycle import open_runtime


@asynccontextmanager
async def slow_to_close():
    try:
        yield
    finally:
        await trio.sleep(100)


@asynccontextmanager
async def own_runtime():
    async with open_system() as system:
        yield system.drain


@asynccontextmanager
async def runtime_only():
    async with open_runtime() as context:
        yield context.runtime.request_shutdown


@asynccontextmanager
async def system_stops():
    async with open_runtime() as context, open_system(context) as system:
        yield system.drain


@asynccontextmanager
async def runtime_stops():
    async with open_runtime() as context, open_system(context):
        yield context.runtime.request_shutdown


any_block = pytest.mark.parametrize("block", [own_runtime, runtime_only, system_stops, runtime_stops])


@any_block
@pytest.mark.parametrize("status", [3, "interrupted"])
async def test_sys_exit_keeps_its_status_when_the_end_of_an_async_with_is_cancelled(autojump_clock, block, status):
    with pytest.raises(SystemExit) as caught:
        async with block() as stop, slow_to_close(), AsyncExitStack() as stack:
            await stack.enter_async_context(slow_to_close())
            stop()
            sys.exit(status)
    assert (caught.value.code, trio.current_time()) == (status, 0)


@any_block
async def test_sys_exit_keeps_its_status_when_a_nursery_has_wrapped_it(autojump_clock, block):
    with pytest.raises(SystemExit) as caught:
        async with block() as stop, slow_to_close(), trio.open_nursery():
            stop()
            sys.exit(3)
    assert caught.value.code == 3


@any_block
async def test_sys_exit_keeps_its_status_when_a_finally_block_is_cancelled(autojump_clock, block):
    async def program():
        async with block() as stop:
            try:
                stop()
                sys.exit(3)
            finally:
                await trio.sleep(100)

    with pytest.raises(SystemExit) as caught:
        await program()
    assert caught.value.code == 3


@any_block
@pytest.mark.parametrize("outer", [AsyncExitStack, slow_to_close, trio.open_nursery])
async def test_an_exit_that_the_program_has_caught_is_not_its_status(autojump_clock, block, outer):
    async with block() as stop, outer():
        try:
            sys.exit(3)  # as a Click command does
        except SystemExit:
            stop()
            await trio.sleep(100)
    assert trio.current_time() == 0


@any_block
async def test_status_0_does_not_hide_the_status_of_the_shutdown(autojump_clock, block):
    async with block() as stop, slow_to_close():
        stop()
        sys.exit(0)
    assert trio.current_time() == 0


async def test_a_refused_start_names_remedies_for_a_signal_during_startup(autojump_clock):
    async def stage(inbox):
        async for _ in inbox:
            await trio.sleep(5)

    with pytest.raises(ActorStopped, match=r"service=True.*supervise\(\).*catch ActorStopped"):
        async with open_system() as system:
            supervision = await system.supervise(one_for_one())
            (await supervision.start(Child(stage))).tell("work")
            system.drain()
            await trio.sleep(1)
            await supervision.start(Child(stage))
