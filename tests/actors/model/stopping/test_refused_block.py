"""A call that a shutdown refuses in the `open_system` block does not discard the messages that actors have accepted."""

from contextlib import asynccontextmanager

import pytest
import trio
import trio.lowlevel

from actors import ActorStopped, Child, Group, Mailbox, NoMembers, NoSuchActor, one_for_one, open_system
from lifecycle import GroupClosed, LaneClosed, leaves, open_runtime

from ._actors import Save, Store, Worker

BACKLOG = 10


@asynccontextmanager
async def nested_system():
    async with open_runtime() as context, open_system(context) as system:
        yield system


@pytest.fixture(params=[open_system, nested_system])
def run(request):
    """Run `block(system)` beside a worker with a backlog. Return the classes of its errors, and the saved rows."""

    async def run(block):
        disk, errors = [], []
        try:
            async with request.param() as system:
                await system.spawn(Store, disk, name="store")
                await system.spawn(Worker, BACKLOG, 1, name="worker")
                await block(system)
        except Exception as error:
            errors = [type(each) for each in leaves(error)]
        return errors, disk

    return run


async def begin_shutdown(system):
    system.service.runtime.request_shutdown("signal")
    await trio.sleep(0.5)


async def send(system):
    await begin_shutdown(system)
    await system.find("/worker", Worker).send(BACKLOG)


async def ask(system):
    await begin_shutdown(system)
    await system.find("/store", Store).ask(Save("late"))


async def blocked_send(system):
    ref = await system.spawn(Worker, 0, 1, None, mailbox=Mailbox(limit=1))

    async def produce():
        while not system.stopping.is_set():
            await ref.send(0)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(produce)
        await trio.sleep(0.5)
        await begin_shutdown(system)


async def route(system):
    await begin_shutdown(system)
    await Group("stores").round_robin().ask(Save("late"))


async def find(system):
    await begin_shutdown(system)
    system.find("/gone", Store)


async def run_in_lane(system):
    await begin_shutdown(system)
    await system.service.lanes.storage_io.run(int)


async def start_task(system):
    await begin_shutdown(system)
    system._core.group.spawn(trio.sleep, 0)


@pytest.mark.parametrize(
    ("block", "error"),
    [
        (send, ActorStopped),
        (ask, ActorStopped),
        (blocked_send, ActorStopped),
        (route, NoMembers),
        (find, NoSuchActor),
        (run_in_lane, LaneClosed),
        (start_task, GroupClosed),
    ],
)
async def test_refusal_is_raised_after_the_actors_have_drained(autojump_clock, run, block, error):
    assert await run(block) == ([error], list(range(BACKLOG)))


async def test_timeout_around_a_shutdown_still_kills_the_actors(autojump_clock, run):
    async def block(system):
        system.drain()
        with trio.fail_after(2.5):
            await system.wait_stopped()

    assert await run(block) == ([trio.TooSlowError], [0, 1])
    assert trio.current_time() == 2.5


async def test_refusal_beside_an_error_of_the_application_still_kills_the_actors(autojump_clock, run):
    async def block(system):
        with pytest.raises(ActorStopped) as refusal:
            await send(system)
        raise ExceptionGroup("both", [refusal.value, ValueError()])

    assert await run(block) == ([ActorStopped, ValueError], [])


async def test_stopped_actor_outside_a_shutdown_still_kills_the_others(autojump_clock, run):
    async def block(system):
        ref = await system.spawn(Store, [])
        await ref.stop()
        await ref.send(Save("late"))

    assert await run(block) == ([ActorStopped], [])


async def test_refusal_is_logged_at_once_and_survives_a_cancelled_drain(autojump_clock, caplog):
    async def main():
        with trio.move_on_after(2):
            async with open_system() as system:
                await system.spawn(Worker, BACKLOG, 1, None, name="worker")
                await send(system)

    with pytest.raises(ActorStopped):
        await main()
    assert "then raises the error of its block: ActorStopped" in caplog.messages[0]
    assert trio.current_time() == 2


async def test_shutdown_while_a_service_starts_its_children_is_a_normal_end(autojump_clock):
    async def connecting(inbox):
        system.drain()
        await trio.sleep(3)
        async for _ in inbox:
            pass

    reached = []
    async with open_system() as system:
        stages = await system.supervise(one_for_one())
        await stages.start(Child(connecting))
        await stages.start(Child(Store, []))
        reached.append("the end")
    assert (reached, system.report.is_healthy()) == ([], True)


async def test_refused_start_of_a_child_fails_a_batch_that_has_begun(autojump_clock):
    with pytest.raises(ActorStopped):
        async with open_system() as system:
            stages = await system.supervise(one_for_one())
            await (await stages.start(Child(Store, []))).ask(Save(0))
            system.drain()
            await trio.lowlevel.checkpoint()
            await stages.start(Child(Store, []))
