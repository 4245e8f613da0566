"""A draining parent collects the results of the children that need it."""

from contextlib import suppress

import attrs
import pytest
import trio

from actors import Actor, ActorStopped, Child, Mailbox, Ref, Terminated, handles, one_for_one, open_system
from actors.node import in_process
from lifecycle import Budget
from tests.actors._systems import Ask, AskSlowly, Do, Recorder, outcome_of

from ._actors import Save, Store, Worker, idle, transaction


class Parent(Actor[Do | Save | Terminated]):
    def __init__(self, results, seconds=0, on_result=None):
        self.results, self.seconds, self.on_result = results, seconds, on_result

    @handles(Do)
    async def do(self, msg):
        return await msg.fn(self.context)

    @handles(Save)
    async def collect(self, msg):
        await trio.sleep(self.seconds)
        self.results.append(msg.row)
        if self.on_result:
            await self.on_result(self.context)

    @handles(Terminated)
    def terminated(self, msg):
        self.results.append(msg.reason.kind)


def spawn(context, count=3, seconds=1, how="tell"):
    return context.spawn(Worker, count, seconds, context.path, how, needs=[context.ref])


async def supervise(context, count=3, seconds=1, how="tell"):
    child = Child(Worker, count, seconds, context.path, how)
    return (await context.supervise(one_for_one(), child, needs=[context.ref])).ref


def pool(context, count=3, seconds=1, how="tell"):
    return context.pool(Worker, count, seconds, context.path, how, size=1, needs=[context.ref])


@pytest.mark.parametrize("start", [spawn, supervise, pool])
@pytest.mark.parametrize("how", ["tell", "send", "ask"])
@pytest.mark.parametrize("stop", ["shutdown", "drain", "own drain"])
async def test_parent_gets_the_results_and_then_the_notice(autojump_clock, start, how, stop):
    async def delegate(context):
        context.watch(await start(context, how=how))
        if stop == "own drain":
            context.drain()

    results = []
    async with open_system() as system:
        parent = await system.spawn(Parent, results)
        parent.tell(Do(delegate))
        if stop != "shutdown":
            await (parent.drain() if stop == "drain" else parent.wait_stopped())
    assert results == [0, 1, 2, "drained"]
    assert (trio.current_time(), system.report.is_healthy(), system.dead_letters.count) == (3, True, 0)


@pytest.mark.parametrize("start", [supervise, pool])
@pytest.mark.parametrize("stop", ["shutdown", "drain"])
async def test_notice_of_a_supervisor_never_overtakes_the_last_result(autojump_clock, start, stop):
    async def delegate(context):
        context.watch(await start(context, how="tell"))

    for seed in range(50):
        async with open_system(seed=seed) as system:
            (parent := await system.spawn(Parent, results := [])).tell(Do(delegate))
            if stop == "drain":
                await parent.drain()
        assert results == [0, 1, 2, "drained"]


async def test_function_actor_collects_only_from_children_that_need_it(system):
    async def child(inbox, parent):
        async for text in inbox:
            await trio.sleep(1)
            parent.tell(text)

    async def parent(inbox):
        me = inbox.context.ref
        (await inbox.context.spawn(child, me, needs=[me])).tell("needs")
        (await inbox.context.spawn(child, me)).tell("does not")
        results.extend([text async for text in inbox])

    results = []
    ref = await system.spawn(parent)
    with trio.move_on_after(0.5):
        await ref.drain()
    with pytest.raises(ActorStopped):
        await ref.send("outsider")
    await ref.wait_stopped()
    assert results == ["needs"]


@pytest.mark.parametrize("has_budget", [False, True])
@pytest.mark.parametrize("how", ["send", "ask"])
async def test_backpressure_continues_in_the_drain_of_a_supervised_parent(system, has_budget, how):
    async def scatter(context):
        for _ in range(20):
            await spawn(context, 1, 0, how)

    async def check_depth(context):
        assert context.ref.depth <= 2

    results = []
    mailbox = Mailbox(budget=Budget.root("mail", count=2)) if has_budget else Mailbox(2)
    supervision = await system.supervise(one_for_one(), Child(Parent, results, 1, check_depth, mailbox=mailbox))
    await supervision.children()[0].ask(Do(scatter))
    await trio.sleep(0.5)
    await supervision.ref.drain()
    assert (len(results), system.crashes) == (20, 0)


async def test_child_that_keeps_the_mailbox_busy_is_drained(system):
    async def ticker(inbox, parent):
        inbox.context.send_every(0.01, "tick")
        async for _ in inbox:
            await parent.send(Save(0))

    parent = await system.spawn(Parent, [], 0.1, mailbox=Mailbox(5))
    await parent.ask(Do(lambda context: context.spawn(ticker, context.ref, needs=[context.ref])))
    await trio.sleep(1)
    with trio.fail_after(10):
        assert (await parent.drain()).kind == "drained"


@pytest.mark.parametrize("stop", ["shutdown", "drain"])
async def test_parent_that_spawns_a_child_for_each_result_still_stops(autojump_clock, caplog, stop):
    results = []
    with trio.fail_after(35):
        async with open_system() as system:
            parent = await system.spawn(Parent, results, 0, lambda context: spawn(context, 1))
            parent.tell(Save(0))
            if stop == "drain":
                await parent.drain()
    assert len(results) > 20
    assert parent.path in caplog.text


@pytest.mark.parametrize("drain_first", [False, True])
async def test_stuck_child_leaves_the_others_their_results_and_final_writes(autojump_clock, drain_first):
    async def delegate(context):
        (await context.spawn(Store, disk, 5)).tell(Save("row"))
        await spawn(context, 1, 1e6)
        await spawn(context, 1, 20)

    results, disk = [], []
    async with open_system() as system:
        parent = await system.spawn(Parent, results)
        parent.tell(Do(delegate))
        if drain_first:
            with trio.move_on_after(1):
                await parent.drain()
    assert (results, disk, system.report.is_healthy()) == ([0], ["row"], False)


async def test_sibling_that_needs_a_collected_child_stops_first(system):
    async def delegate(context):
        await context.spawn(Store, [], needs=[await spawn(context)])

    results = []
    parent = await system.spawn(Parent, results)
    parent.tell(Do(delegate))
    with trio.fail_after(4):
        await parent.drain()
    assert results == [0, 1, 2]


@pytest.mark.parametrize("start", ["start_soon", "start_service"])
@pytest.mark.parametrize("has_long_poll", [False, True])
async def test_task_that_owes_a_reply_can_still_ask_a_child(system, start, has_long_poll):
    async def answer(child, later):
        await trio.sleep(1)
        later.set(await child.ask(AskSlowly(7)))

    async def front(inbox):
        context, polls = inbox.context, []
        async for msg in inbox:
            if msg.n:
                getattr(context, start)(
                    answer, await context.spawn(Recorder, [], needs=[context.ref]), inbox.later(msg)
                )
            else:
                polls.append(inbox.later(msg))

    async def drain_soon():
        await trio.sleep(0.5)
        await ref.drain()

    ref = await system.spawn(front)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(drain_soon)
        if has_long_poll:
            nursery.start_soon(outcome_of, ref.ask, Ask(0))
        assert await ref.ask(Ask(1)) == 7
    assert trio.current_time() == (5.5 if has_long_poll else 2)


async def test_stop_ends_the_collection(system):
    results = []
    parent = await system.spawn(Parent, results)
    parent.tell(Do(spawn))
    with trio.move_on_after(1.5):
        await parent.drain()
    assert ((await parent.stop()).kind, results) == ("stopped", [0])


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
async def test_parent_that_crashes_in_its_drain_collects_from_its_new_children(system):
    results = []
    (parent,) = (await system.supervise(one_for_one(), Child(Parent, results))).children()
    for step in spawn, lambda _: 1 / 0, spawn:
        parent.tell(Do(step))
    assert ((await parent.drain()).kind, results) == ("drained", [0, 1, 2])


async def test_child_that_is_cancelled_during_the_collection_rolls_back_the_parent(autojump_clock):
    outcomes = []
    async with open_system() as system:
        parent = await system.spawn(Parent, [])
        parent.tell(Do(lambda context: context.enter(transaction(outcomes))))
        parent.tell(Do(lambda context: supervise(context, 1, 1e6)))
        await parent.drain()
    assert outcomes == [ActorStopped]


async def test_store_outlasts_a_parent_that_collects(autojump_clock):
    async def forward(context):
        with suppress(ActorStopped):
            await store.send(Save(0))

    disk = []
    async with open_system() as system:
        children = Child(Store, disk), *idle(8), Child(Parent, [], 0, forward)
        store, *_, parent = (await system.supervise(one_for_one(), *children)).children()
        parent.tell(Do(lambda context: spawn(context, 20)))
    assert len(disk) == 20


@attrs.frozen
class Squared:
    value: int


@attrs.frozen
class Square:
    value: int
    reply_to: Ref[Squared]


class Squarer(Actor[Square]):
    @handles(Square)
    async def square(self, msg: Square) -> None:
        await trio.sleep(0.05)
        msg.reply_to.tell(Squared(msg.value**2))


@pytest.mark.system
async def test_parent_gets_the_results_of_a_child_process():
    class Collector(Actor[Squared]):
        async def started(self):
            child = await self.context.spawn(in_process(Squarer), needs=[self.context.ref])
            for value in range(5):
                child.tell(Square(value, self.context.ref))

        @handles(Squared)
        def collect(self, msg):
            results.append(msg.value)

    results = []
    async with open_system() as system:
        await system.spawn(Collector)
    assert results == [0, 1, 4, 9, 16]
