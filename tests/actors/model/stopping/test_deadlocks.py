"""Deadlock detection covers Tenure's own waits: for a context manager, and for the cleanup of other actors."""

from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio

from actors import Actor, AskCycle, Child, Mailbox, one_for_all, one_for_one
from tests.actors._systems import Do, Doer, DoNow, outcome_of, supervised

from ._actors import nested

CRASH, NOW = DoNow(lambda _: 1 / 0), DoNow(lambda _: trio.current_time())


class Leaver(Actor):
    """Records the result of `call` in its hooks."""

    def __init__(self, outcomes, call):
        self.outcomes, self.call = outcomes, call

    async def stopping(self, _):
        self.outcomes.append(type(await outcome_of(self.call)))

    restarting = stopping


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.parametrize("place", ["entry", "nested entry", "nursery.start", "exit"])
async def test_cycle_through_a_context_manager_is_detected(system, place):
    async def call(task_status=trio.TASK_STATUS_IGNORED):
        outcomes.append(type(await room.ask(Do(lambda _: outcome_of(member.ask, NOW)))))
        task_status.started()

    @asynccontextmanager
    async def membership(context, place):
        async with trio.open_nursery() as nursery:
            if place == "entry":
                await call()
            elif place == "nested entry":
                await context.enter(membership(context, "entry"))
            elif place == "nursery.start":
                await nursery.start(call)
        try:
            yield
        finally:
            if place == "exit":
                await call()

    outcomes = []
    room, member = await system.spawn(Doer), await supervised(system, Doer)
    member.tell(Do(lambda actor: actor.context.enter(membership(actor.context, place))))
    member.tell(CRASH)
    assert (await member.ask(NOW, timeout=60), outcomes) == (0, [AskCycle])


@pytest.mark.parametrize("background", ["task of the manager", "entry in a task"])
async def test_manager_can_ask_its_actor_if_that_does_not_wait_for_it(system, background):
    async def call():
        outcomes.append(await member.ask(NOW))

    @asynccontextmanager
    async def client():
        async with trio.open_nursery() as nursery:
            await call() if background == "entry in a task" else nursery.start_soon(call)
            await trio.sleep(1)
            yield

    async def enter(actor):
        if background == "entry in a task":
            actor.context.start_soon(actor.context.enter, client())
            await trio.sleep(1)
        else:
            await actor.context.enter(client())

    outcomes = []
    member = await system.spawn(Doer)
    member.tell(Do(enter))
    await trio.sleep(3)
    assert outcomes == [1]


@pytest.mark.actor_system(unread_failures=OSError)
@pytest.mark.parametrize("call", ["ask", "ask with a timeout", "send", "ask through another"])
@pytest.mark.parametrize("hook_is_first", [False, True])
async def test_hook_that_waits_for_its_crashed_ancestor_does_not_delay_the_restart(system, call, hook_is_first):
    async def send():
        await parent.send(NOW)
        await parent.send(NOW)

    async def ask_through_another():
        return await other.ask(Do(lambda _: outcome_of(parent.ask, NOW)))

    async def crash(actor):
        supervision = await actor.context.supervise(one_for_one(), nested(Child(Leaver, outcomes, calls[call])))
        if hook_is_first:
            actor.context.start_soon(supervision.stop)
        await trio.sleep(1)
        raise OSError

    outcomes = []
    other, parent = await system.spawn(Doer), await supervised(system, Doer, mailbox=Mailbox(1))
    ask = partial(parent.ask, NOW)
    calls = {
        "ask": ask,
        "ask with a timeout": partial(ask, timeout=20),
        "send": send,
        "ask through another": ask_through_another,
    }
    parent.tell(Do(crash))
    await trio.sleep(2)
    assert (parent.generation, outcomes, system.crashes) == (2, [AskCycle], 1)


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.parametrize("restart", ["permanent", "temporary"])
@pytest.mark.parametrize("depth", [0, 2])
async def test_hook_that_asks_a_crashed_sibling_does_not_delay_the_group_restart(system, restart, depth):
    outcomes = []
    leaver = Child(Leaver, outcomes, lambda: crashed.ask(NOW), restart=restart)
    crashed, _ = (await system.supervise(one_for_all(), Child(Doer), nested(leaver, depth))).children()
    crashed.tell(CRASH)
    assert (await crashed.ask(NOW), outcomes) == (0, [AskCycle])


@pytest.mark.parametrize("how", ["stop", "drain", "kill"])
async def test_hook_that_asks_the_actor_that_stops_its_supervisor_gets_an_error(system, how):
    outcomes = []
    caller = await system.spawn(Doer)
    supervision = await system.supervise(one_for_one(), Child(Leaver, outcomes, partial(caller.ask, NOW)))
    await caller.ask(Do(lambda _: getattr(supervision.ref, how)()))
    assert (trio.current_time(), outcomes) == (0, [AskCycle])
