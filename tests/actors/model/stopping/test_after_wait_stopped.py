"""A block whose own task has awaited `wait_stopped` runs to its end, until the work deadline."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
import trio

from actors import aio, open_system
from lifecycle import open_runtime


async def idle(inbox):
    async for _ in inbox:
        pass


@pytest.fixture(params=["own runtime", "given runtime"])
def opened(request):
    @asynccontextmanager
    async def opened():
        async with AsyncExitStack() as stack:
            context = await stack.enter_async_context(open_runtime()) if request.param == "given runtime" else None
            async with open_system(context, shutdown_within=10) as system:
                await system.spawn(idle)
                yield system

    return opened


@pytest.mark.parametrize("request_end", ["drain", "stop"])
async def test_the_lines_after_it_and_the_exit_of_a_manager_run(opened, request_end, autojump_clock):
    steps = []

    @asynccontextmanager
    async def client():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.sleep_forever)
            yield
            await trio.sleep(1)
            steps.append("goodbye")
            nursery.cancel_scope.cancel()

    async def save():
        await trio.sleep(1)
        steps.append("saved")

    async with opened() as system:
        async with client():
            getattr(system, request_end)()
            await system.wait_stopped()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(save)
        await save()
    assert steps == ["saved", "goodbye", "saved"]
    assert system.report.is_healthy()


async def test_they_run_after_an_intake_loop_that_the_block_cancels(opened, autojump_clock):
    async def drain_soon():
        await trio.sleep(1)
        system.drain()
        await trio.sleep_forever()

    saved = False
    async with opened() as system:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(drain_soon)
            await system.stopping.wait()
            nursery.cancel_scope.cancel()
        await system.wait_stopped()
        await trio.sleep(1)
        saved = True
    assert saved


async def test_the_work_deadline_cancels_them_and_makes_the_report_unhealthy(opened, autojump_clock, caplog):
    async with opened() as system:
        system.drain()
        await system.wait_stopped()
        await trio.sleep_forever()
    assert trio.current_time() == 9
    assert not system.report.is_healthy()
    assert "the code after wait_stopped() was cancelled" in system.report.render()
    assert "Give it a timeout" in caplog.text


async def test_a_block_that_then_waits_for_its_endless_tasks_is_cancelled(opened, autojump_clock):
    async with opened() as system, trio.open_nursery() as nursery:
        nursery.start_soon(trio.sleep_forever)
        system.drain()
        await system.wait_stopped()
    assert trio.current_time() < 0.1
    assert system.report.is_healthy()


async def test_the_wait_of_another_task_or_a_cancelled_one_delays_nothing(opened, autojump_clock):
    async with opened() as system, trio.open_nursery() as nursery:
        nursery.start_soon(system.wait_stopped)
        with trio.move_on_after(1):
            await system.wait_stopped()
        system.drain()
        await trio.sleep_forever()
    assert trio.current_time() == 1
    assert system.report.is_healthy()


def test_they_run_on_asyncio():
    async def main():
        saved = False
        async with aio.open_system() as system:
            await aio.call(system.spawn(idle))
            asyncio.get_running_loop().call_later(0.01, system.drain)
            await aio.call(system.wait_stopped())
            await asyncio.gather(asyncio.sleep(0.05), asyncio.sleep(0))
            saved = True
        return saved and system.report.is_healthy()

    assert asyncio.run(main())


@pytest.mark.parametrize("waits_itself", [True, False])
def test_an_asyncio_block_with_endless_tasks_is_cancelled(waits_itself):
    async def main():
        async with aio.open_system(shutdown_within=5) as system, asyncio.TaskGroup() as tasks:
            tasks.create_task(asyncio.sleep(3600))
            asyncio.get_running_loop().call_later(0.01, system.drain)
            waiting = aio.call(system.wait_stopped())
            await (waiting if waits_itself else tasks.create_task(waiting))
        return system.report

    assert asyncio.run(main()).is_healthy()
