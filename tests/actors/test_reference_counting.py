"""A terminated actor is freed without the cycle collector, and a ref that outlives it keeps working."""

import gc
import logging
import weakref
from contextlib import nullcontext
from dataclasses import dataclass

import pytest
import trio

from actors import (
    Actor,
    ActorStopped,
    Child,
    Group,
    Mailbox,
    Request,
    Supervisor,
    Terminated,
    Topic,
    handles,
    one_for_one,
)
from actors.entities import Entity, EntitySettings, open_entities
from lifecycle import Budget

from ._systems import Crash, Do, Doer, DoNow, Note, outcome_of
from ._trees import settled

BUDGET, GROUP, TOPIC = Budget.root("mail", count=10), Group("workers"), Topic("events")


@pytest.fixture
def garbage():
    """Disable the cycle collector, and yield a function that names the objects of Tenure that only it would free."""

    def collect():
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        gc.set_debug(0)
        found = {type(each) for each in gc.garbage}
        gc.garbage.clear()
        ours = ("actors.", "lifecycle.", "tests.")
        return sorted(each.__name__ for each in found if str(each.__module__).startswith(ours))

    gc.freeze()  # what earlier tests have left
    gc.disable()
    yield collect
    gc.enable()
    gc.unfreeze()


async def function(inbox, *_):
    async for msg in inbox:
        inbox.reply(msg, await msg.fn(inbox))


class Owner:
    async def start(self, system):
        self.ref = await system.spawn(self.body)
        return self.ref

    async def body(self, inbox):
        await function(inbox)


async def with_argument(system):
    refs = []
    refs.append(await system.spawn(function, refs))
    return refs[0]


async def supervised(system):
    return (await system.supervise(one_for_one(), Child(Doer, restart="temporary"))).children()[0]


KINDS = {
    "class": lambda system: system.spawn(Doer),
    "instance": lambda system: system.spawn(Doer()),
    "function": lambda system: system.spawn(function),
    "method": lambda system: Owner().start(system),
    "argument": with_argument,
    "supervised": supervised,
    "budget": lambda system: system.spawn(Doer, mailbox=Mailbox(5, budget=BUDGET)),
}


async def do_nothing(_):
    pass


async def use_every_part(actor):
    context = actor.context
    child = await context.spawn(function, needs=[context.ref])
    sibling = await context.spawn(Doer, needs=[child])
    await sibling.ask(Do(lambda actor: actor.context.spawn(Doer)))
    await context.supervise(one_for_one(), Child(Doer), Child(Supervisor, one_for_one(), Child(function)))
    await context.enter(nullcontext())
    context.watch(child, as_=Do(do_nothing))
    context.unwatch(child)
    context.send_every(100, Note(0))
    context.start_soon(trio.sleep_forever)
    GROUP.join(context.ref)
    TOPIC.subscribe(context.ref)


@pytest.mark.parametrize("how", ["stop", "drain", "kill"])
@pytest.mark.parametrize("work", [do_nothing, use_every_part], ids=["plain", "every part"])
@pytest.mark.parametrize("kind", KINDS)
async def test_stopped_actor_is_freed(actor_system, garbage, kind, work, how):
    for _ in range(3):
        ref = await KINDS[kind](actor_system)
        await ref.ask(Do(work))
        await getattr(ref, how)()
        await settled()
        weak = weakref.ref(ref)
        del ref
        assert weak() is None
    assert garbage() == []


async def test_actor_that_has_deferred_a_reply_and_changed_its_behavior_is_freed(actor_system, garbage):
    class Deferring(Actor[Do]):
        @handles(Do)
        def defer(self, msg):
            self.context.become(Doer())
            self.context.stop()
            self.reply = self.context.later(msg)
            return self.reply

    for _ in range(3):
        ref = await actor_system.spawn(Deferring)
        ref.tell(Do(None))
        await ref.wait_stopped()
    del ref
    assert garbage() == []


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize("restart", ["temporary", "permanent"])
@pytest.mark.parametrize("request_type", [Do, DoNow])
async def test_crashed_actor_is_freed(actor_system, caplog, garbage, restart, request_type):
    caplog.set_level(logging.CRITICAL, "tenure.actors")  # captured records hold tracebacks

    def crash(_):
        raise Crash

    supervision = await actor_system.supervise(one_for_one(within=1))
    for _ in range(3):
        ref = await supervision.start(Child(Doer, restart=restart))
        ref.tell(request_type(crash))
        with trio.move_on_after(2):
            await ref.wait_stopped()
        await ref.stop()
    await settled(2)
    weak = weakref.ref(ref)
    del ref
    assert (weak(), garbage()) == (None, [])


@dataclass
class Visit(Request[int]):
    pass


async def test_passivated_entity_is_freed(actor_system, garbage):
    instances = weakref.WeakSet()

    class Page(Entity[Visit, int]):
        @handles(Visit)
        def visit(self, msg: Visit) -> int:
            instances.add(self)
            self.state += 1
            return self.state

    settings = EntitySettings(max_active=2, idle_timeout=5)
    async with open_entities(actor_system, Page, store="embedded:", settings=settings) as entities:
        garbage()
        for key in range(20):
            assert await entities.ref(Page, str(key % 10)).ask(Visit()) == 1 + key // 10
        await settled(10)
        assert (len(instances), garbage()) == (0, [])


@pytest.mark.parametrize("source", ["spawn", "context", "sender"])
async def test_ref_of_a_terminated_actor_keeps_working(actor_system, source):
    async def observer(inbox):
        async for msg in inbox:
            if isinstance(msg, Terminated):
                seen.append(msg)
            else:
                await settled()  # The sender terminates meanwhile.
                gc.collect()
                refs["sender"] = inbox.context.sender if source == "sender" else None
                inbox.context.watch(refs[source] if source != "context" else refs["context"].ref)

    async def start(parent):
        ref = await parent.context.spawn(Doer, name="child")
        held = await ref.ask(DoNow(lambda child: watcher.tell(Note(0)) or child.context))
        refs.update({"spawn": {"spawn": ref}, "context": {"context": held}}.get(source, {}))
        parent.context.stop()

    seen, refs = [], {}
    watcher = await actor_system.spawn(observer)
    (await actor_system.spawn(Doer, name="parent")).tell(Do(start))
    await settled(10)
    [notice] = seen
    ref = notice.ref
    assert ref is (refs["context"].ref if source == "context" else refs[source])
    assert (ref.path, ref.name, ref.generation, ref.alive, ref.depth) == ("/parent/child", "child", 1, False, 0)
    assert notice.reason == await ref.wait_stopped() == await ref.kill()
    assert notice.reason.kind == "stopped"
    for call in ref.ask, ref.send:
        error = await outcome_of(call, DoNow(id))
        assert (type(error), error.path) == (ActorStopped, "/parent/child")
    ref.tell(Note(1))
    [letter] = actor_system.dead_letters.recent
    assert (letter.message, letter.recipient, letter.reason) == (Note(1), "/parent/child", "stopped")
