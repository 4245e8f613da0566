"""Stopped actors, crashed instances and abandoned asks are released."""

import gc
import logging
import weakref

import pytest
import trio

from actors import Backoff, Child, Group, Mailbox, Request, Topic, one_for_all, one_for_one, rest_for_one
from tests.actors._systems import Crash

from ._systems import Doer
from ._trees import Member, calls, crash, settled


def survivors(objects):
    gc.collect()
    return len(objects)


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize("backoff", [None, Backoff(1)])
@pytest.mark.parametrize("strategy", [one_for_one, one_for_all, rest_for_one])
async def test_crashed_instances_are_released_after_the_restart_window(actor_system, caplog, strategy, backoff):
    caplog.set_level(logging.CRITICAL, "tenure.actors")  # captured records hold tracebacks
    instances = weakref.WeakSet()

    def create():
        instances.add(instance := Doer())
        return instance

    supervision = await actor_system.supervise(strategy(within=5, backoff=backoff), Child(create), Child(create))
    for ref in supervision.children():
        await crash(ref)
    await settled(10)
    assert survivors(instances) == 2


async def test_stopped_actors_are_released(actor_system):
    objects, topic, group = weakref.WeakSet(), Topic("events"), Group("workers")
    supervision = await actor_system.supervise(one_for_one(), Child(Doer))

    async def churn():
        async def body(inbox):
            inbox.context.send_every(1, None)
            async for _ in inbox:
                pass

        ref = await supervision.start(Child(body))
        objects.update((ref, body))
        topic.subscribe(ref)
        group.join(ref)
        actor_system.dead_letters.subscribe(ref)
        await settled(1.5)
        await ref.stop()

    for _ in range(10):
        await churn()
    await settled()
    assert survivors(objects) == 0


@pytest.mark.parametrize("where", ["stash", "control lane"])
async def test_abandoned_asks_free_their_space(actor_system, where):
    class Ping(Request[None]):
        control = where == "control lane"

    async def body(inbox):
        async for _ in inbox:
            inbox.context.stash()
            if Ping.control:
                await trio.sleep_forever()

    messages = weakref.WeakSet()
    ref = await actor_system.spawn(body, mailbox=Mailbox(3, control_limit=3))
    for _ in range(20):
        messages.add(message := Ping())
        with trio.move_on_after(1):
            await ref.ask(message)
    assert survivors(messages) <= 4
    await ref.kill()


async def test_become_with_replace_keeps_no_history(actor_system):
    journal, states = [], weakref.WeakSet()

    def step(actor):
        states.add(state := Doer())
        actor.context.become(state, replace=True)

    ref = await actor_system.spawn(Member, journal, name="a")
    for _ in range(20):
        await ref.ask(calls(step))
    assert survivors(states) == 1
    await ref.ask(calls(lambda actor: actor.context.become(Doer())))
    await ref.ask(calls(step))
    assert [await ref.ask(calls(lambda actor: actor.context.unbecome())) for _ in range(2)] == [True, False]
    await ref.stop()
    assert journal == ["started a", "stopped a"]


async def test_first_ref_of_a_terminated_actor_keeps_it_alive(actor_system):
    supervision = await actor_system.supervise(one_for_one())
    cell = supervision.start_soon_(Child(Doer, name="brief", restart="temporary"))
    await settled()
    context, path = cell.context, cell.path
    context.stop()
    await settled()
    ref = context.ref
    del cell, context
    gc.collect()
    assert (ref.path, ref.alive, (await ref.stop()).kind) == (path, False, "stopped")
