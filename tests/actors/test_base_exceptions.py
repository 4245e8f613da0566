"""Exceptions that do not derive from `Exception` are ordinary failures if they are no request to stop the program."""

import asyncio
import multiprocessing
import signal
import sys
from concurrent.futures import ProcessPoolExecutor
from contextlib import aclosing
from dataclasses import dataclass

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import ActorCrashed, Request, handles, open_system
from actors.entities import Entity, open_entities
from actors.mq import ChannelWorker, open_channels
from actors.testing import eventually
from lifecycle import FixedDelay, RuntimeConfig, Schedule, open_runtime

from ._systems import Do, Doer, DoNow, supervised

RELAYED = []
FAULT = []
INTERRUPTIBLE = signal.SIGINT, signal.default_int_handler  # A background shell job ignores SIGINT.


@pytest.fixture(scope="module")
def executor():
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), signal.signal, INTERRUPTIBLE) as executor:
        yield executor


async def use_pool():
    raise RELAYED[0]


async def use_pool_in_nursery():
    async with trio.open_nursery() as nursery:
        nursery.start_soon(use_pool)


async def close_generator():
    async def rows():
        async with trio.open_nursery():
            yield 1  # noqa: ASYNC101

    async with aclosing(rows()) as generator:
        await anext(generator)


async def run_cancelled_asyncio_code():
    async def main():
        asyncio.current_task().cancel()
        await asyncio.sleep(1)

    asyncio.run(main())


@dataclass
class Fault:
    run: object
    in_worker: tuple = (int,)
    kind: type = ChildProcessError
    text: str = "A worker process raised"
    is_group: bool = False


FAULTS = {
    "asyncio": Fault(run_cancelled_asyncio_code, kind=RuntimeError, text="raised asyncio.CancelledError"),
    "interrupt": Fault(use_pool, (signal.raise_signal, signal.SIGINT)),
    "exit": Fault(use_pool, (sys.exit, 3)),
    "exit in a nursery": Fault(use_pool_in_nursery, (sys.exit, 3), is_group=True),
    "closed generator": Fault(close_generator, kind=RuntimeError, text="must not yield inside", is_group=True),
}


@pytest.fixture(params=FAULTS.values(), ids=[*FAULTS], autouse=True)
def fault(request, executor):
    FAULT[:] = [request.param.run]
    RELAYED[:] = [executor.submit(*request.param.in_worker).exception()]
    return request.param


async def fail(*_):
    await FAULT[0]()


async def caught():
    with pytest.raises((KeyboardInterrupt, SystemExit, BaseExceptionGroup, asyncio.CancelledError)) as raised:
        await fail()
    return raised.value


def throw(error):
    raise error


async def test_actor_crashes_and_restarts(actor_system, caplog, fault):
    ref = await supervised(actor_system, Doer)
    with pytest.raises(ActorCrashed, match=fault.text):
        await ref.ask(Do(fail))
    await eventually(lambda: ref.generation == 2)
    assert fault.text in caplog.text


async def test_plain_handler_crashes_its_actor(actor_system):
    ref = await supervised(actor_system, Doer)
    error = await caught()
    await wait_all_tasks_blocked()  # An idle actor runs the handler in the caller's task.
    with pytest.raises(ActorCrashed):
        await ref.ask(DoNow(lambda _: throw(error)))
    await eventually(lambda: ref.generation == 2)


@pytest.mark.actor_system(unread_failures=(ChildProcessError, RuntimeError))
async def test_background_task_crashes_its_actor(actor_system):
    ref = await supervised(actor_system, Doer)
    await ref.ask(DoNow(lambda actor: actor.context.start_soon(fail)))
    await eventually(lambda: ref.generation == 2)


@pytest.mark.actor_system(unread_failures=(ChildProcessError, RuntimeError))
async def test_hook_fails_only_its_actor(actor_system, caplog, fault):
    class Closer(Doer):
        async def restarting(self, cause):
            await fail()

    ref = await supervised(actor_system, Closer)
    with pytest.raises(ActorCrashed):
        await ref.ask(DoNow(lambda _: throw(ValueError())))
    await eventually(lambda: ref.generation == 2)
    assert fault.text in caplog.text


async def fail_when_cancelled(*_):
    try:
        await trio.sleep_forever()
    except trio.Cancelled as cancelled:
        try:
            with trio.CancelScope(shield=True):
                await fail()
        except BaseException as error:
            raise BaseExceptionGroup("as from a nursery", [cancelled, error]) from None


@pytest.mark.actor_system(unread_failures=(ChildProcessError, RuntimeError))
async def test_failure_during_cancellation_leaves_the_system_running(actor_system, autojump_clock):
    ref = await supervised(actor_system, Doer)
    await ref.ask(DoNow(lambda actor: actor.context.start_soon(fail_when_cancelled)))
    with pytest.raises(trio.TooSlowError):
        await ref.ask(Do(fail_when_cancelled), timeout=1)
    await eventually(lambda: ref.generation == 2)
    assert await ref.ask(DoNow(lambda _: "running")) == "running"


async def test_task_fails(fault):
    with pytest.RaisesGroup(pytest.RaisesExc(fault.kind, match=fault.text), flatten_subgroups=fault.is_group):
        async with open_runtime(RuntimeConfig(signals=False)) as context:
            context.group.spawn(fail)


@pytest.mark.actor_system(unread_failures=(ChildProcessError, RuntimeError))
async def test_schedule_continues(autojump_clock):
    schedule = Schedule("convert", fail, FixedDelay(1))
    with trio.move_on_after(3.5):
        await schedule.run()
    assert schedule.snapshot().failed >= 3


async def test_job_fails(autojump_clock):
    async with open_system() as system, open_channels("embedded:", system=system) as kv, kv.producer("jobs") as jobs:
        await system.spawn(ChannelWorker(kv, "jobs", fail, max_deliveries=1))
        await jobs.put(b"job")
        assert len(await eventually(lambda: kv.dead_letters("jobs"))) == 1


@dataclass
class Convert(Request[None]):
    waits: bool = False


@dataclass
class Resize(Request[None]):
    pass


class Album(Entity[Convert | Resize, int]):
    @handles(Resize)
    def resize(self, msg: Resize) -> None:
        raise RELAYED[0]

    @handles(Convert)
    async def convert(self, msg: Convert) -> None:
        await (fail_when_cancelled() if msg.waits else fail())


async def test_entity_turn_fails(autojump_clock, caplog, fault):
    async with open_system() as system, open_entities(system, Album, store="embedded:") as entities:
        with pytest.raises(ActorCrashed, match=fault.text):
            await entities.ref(Album, "holiday").ask(Convert())
    assert fault.text in caplog.text


async def test_plain_entity_handler_fails(autojump_clock):
    RELAYED[:] = [await caught()]
    async with open_system() as system, open_entities(system, Album, store="embedded:") as entities:
        for _ in range(3):  # An active, idle entity runs the handler in the caller's task.
            with pytest.raises(ActorCrashed):
                await entities.ref(Album, "holiday").ask(Resize())
            await wait_all_tasks_blocked()


@pytest.mark.actor_system(unread_failures=(ChildProcessError, RuntimeError))
async def test_entity_that_fails_at_its_timeout_serves_the_next_request(autojump_clock):
    async with open_system() as system, open_entities(system, Album, store="embedded:") as entities:
        album = entities.ref(Album, "holiday")
        with pytest.raises((trio.TooSlowError, ActorCrashed)):
            await album.ask(Convert(waits=True), timeout=1)
        with pytest.raises(ActorCrashed):
            await album.ask(Convert())
