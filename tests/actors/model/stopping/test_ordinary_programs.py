"""Ordinary programs lose nothing in a shutdown, whether or not they declare an order.

Each program takes the `steps` that its author has applied to order the shutdown.
"""

from collections import deque

import pytest
import trio

from actors import Actor, Child, handles, one_for_one, open_system

from ._actors import Save, Store, idle

ROWS = 6


async def stage(inbox, target, seconds=0.5):
    async for msg in inbox:
        await trio.sleep(seconds)
        target().tell(msg)


class Batcher(Actor[Save]):
    """Sends its rows from a `stopping` hook that takes `seconds`."""

    def __init__(self, target, seconds=0.1):
        self.target, self.seconds, self.rows = target, seconds, []

    @handles(Save)
    def save(self, msg):
        self.rows.append(msg)

    async def stopping(self, reason):
        await trio.sleep(self.seconds)
        for msg in self.rows:
            self.target().tell(msg)


def fill(ref):
    for number in range(ROWS):
        ref.tell(Save(number))


async def pipeline(system, disk, steps):
    if "one supervisor" in steps:
        supervision = await system.supervise(one_for_one())
        store = await supervision.start(Child(Store, disk))
        batcher = await supervision.start(Child(Batcher, lambda: store))
        middle = await supervision.start(Child(stage, lambda: batcher))
        return fill(await supervision.start(Child(stage, lambda: middle)))
    store = await system.spawn(Store, disk)
    batcher = await system.spawn(Batcher, lambda: store, name="batcher", needs=[store] * ("needs" in steps))
    middle = await system.spawn(stage, lambda: batcher, needs=[batcher] * ("earlier stages" in steps))
    return fill(await system.spawn(stage, lambda: middle, needs=[middle] * ("earlier stages" in steps)))


async def slow_hook(system, disk, steps):
    store = await system.spawn(Store, disk)
    fill(await system.spawn(Batcher, lambda: store, 17, name="batcher", needs=[store] * ("needs" in steps)))


async def child_with_two_recipients(system, disk, steps):
    class Parent(Store):
        async def started(self):
            needs = [self.context.ref, *[store] * ("needs" in steps)]
            fill(await self.context.spawn(Batcher, lambda: store, name="batcher", needs=needs))

    store = await system.spawn(Store, disk)
    await system.spawn(Parent, [], name="parent")


async def hook_to_parent(system, disk, steps):
    class Parent(Store):
        async def started(self):
            me = self.context.ref
            fill(await self.context.spawn(Batcher, lambda: me, name="batcher", needs=[me] * ("needs" in steps)))

    await system.spawn(Parent, disk, name="parent")


async def hook_to_child(system, disk, steps):
    class Parent(Batcher):
        async def started(self):
            store = outside or await self.context.spawn(Store, disk)
            self.target = lambda: store

    outside = await system.spawn(Store, disk) if "outside" in steps else None
    fill(await system.spawn(Parent, None, needs=[outside] if outside else []))


async def hook_to_pool_member(system, disk, steps):
    class Member(Store):
        async def stopping(self, reason):
            if self.context.ref is first:
                await trio.sleep(0.1)
                fill(outside or second)

    outside = await system.spawn(Store, disk) if "outside" in steps else None
    pool = await system.pool(Member, disk, size=2, needs=[outside] if outside else [])
    first, second = pool.members


async def wrong_order(system, disk, steps):
    children = [Child(stage, lambda: store, name="sender"), Child(Store, disk, name="store")]
    await system.supervise(one_for_one(), *(children[::-1] if "order" in steps else children))
    store = system.find("/store", Store)
    fill(system.find("/sender", stage))


async def silent_sibling(system, disk, steps):
    sender = Child(Batcher, lambda: store, 12, name="sender", shutdown=13 if "shutdown" in steps else None)
    await system.supervise(one_for_one(), Child(Store, disk, name="store"), *idle(2), sender)
    store = system.find("/store", Store)
    fill(system.find("/sender", Batcher))


async def front(inbox, disk, back, is_asking):
    """Gives each row to `back`, and records the result that comes as a reply or as a message."""
    async for msg in inbox:
        if not isinstance(msg, Save):
            disk.append(msg)
            continue
        await trio.sleep(0.5)
        if is_asking:
            disk.append(await back().ask(msg))
        else:
            back().tell(msg)


async def back(inbox, front, is_replying):
    async for msg in inbox:
        if is_replying:
            inbox.reply(msg, msg.row)
        else:
            front().tell(msg.row)


async def siblings_that_send_to_each_other(system, disk, steps):
    is_fixed = "ask" in steps
    children = [Child(front, disk, lambda: second, is_fixed, name="a"), Child(back, lambda: first, is_fixed, name="b")]
    await system.supervise(one_for_one(), *(children[::-1] if is_fixed else children))
    first, second = system.find("/a", front), system.find("/b", back)
    fill(first)


async def recipient_that_needs_its_sender(system, disk, steps):
    if "ask" in steps:
        second = await system.spawn(back, None, True)
        return fill(await system.spawn(front, disk, lambda: second, True, needs=[second]))
    first = await system.spawn(front, disk, lambda: second, False)
    second = await system.spawn(back, lambda: first, False, needs=[first])
    return fill(first)


class Dispatcher(Actor[str]):
    def __init__(self):
        self.tasks = deque(range(ROWS))

    @handles(str)
    def ready(self, msg):
        if self.tasks:
            self.context.sender.tell(Save(self.tasks.popleft()))


async def puller(inbox, disk, dispatcher):
    if dispatcher is not None:
        dispatcher.tell("ready")
    async for msg in inbox:
        await trio.sleep(1)
        disk.append(msg.row)
        if dispatcher is not None:
            dispatcher.tell("ready")


async def own_queue(system, disk, steps):
    if "pool" in steps:
        return fill(await system.pool(puller, disk, None, size=1))
    await system.spawn(puller, disk, await system.spawn(Dispatcher))
    return await trio.sleep(0.1)


class Asker(Actor[int]):
    """Asks the actor that `find` returns, at the end of a slow handler."""

    def __init__(self, find):
        self.find = find

    @handles(int)
    async def work(self, seconds):
        await trio.sleep(seconds)
        for number in range(ROWS):
            await self.find().ask(Save(number))


def with_asker(start, find=lambda system, ref: ref):
    async def build(system, disk, steps):
        child = Child(Asker, lambda: find(system, store), shutdown=10)
        if "one supervisor" in steps:
            supervision = await system.supervise(one_for_one())
            store = await supervision.start(Child(Store, disk, name="store"))
        else:
            store = await start(system, disk)
            supervision = await system.supervise(one_for_one(), needs=[store] * ("needs" in steps))
        (await supervision.start(child)).tell(9)

    return build


late_ask = with_asker(lambda system, disk: system.spawn(Store, disk))
late_ask_to_pool = with_asker(lambda system, disk: system.pool(Store, disk, size=2))
late_find = with_asker(
    lambda system, disk: system.spawn(Store, disk, name="store"), lambda s, _: s.find("/store", Store)
)

PROGRAMS = [
    (pipeline, ["needs", "earlier stages"]),
    (pipeline, ["one supervisor"]),
    (slow_hook, ["needs"]),
    (child_with_two_recipients, ["needs"]),
    (hook_to_parent, ["needs"]),
    (wrong_order, ["order"]),
    (silent_sibling, ["shutdown"]),
    (siblings_that_send_to_each_other, ["ask"]),
    (recipient_that_needs_its_sender, ["ask"]),
    (own_queue, ["pool"]),
    (late_ask, ["needs"]),
    (late_ask, ["one supervisor"]),
    (late_ask_to_pool, ["needs"]),
    (late_find, ["needs"]),
    (late_find, ["one supervisor"]),
]


async def shut_down(build, steps):
    """Return whether all rows are saved, whether the report is healthy, and its notes."""
    async with open_system() as system:
        await build(system, disk := [], steps)
    return set(range(ROWS)) <= set(disk), system.report.is_healthy(), system.report.annotations


@pytest.mark.parametrize(("build", "steps"), PROGRAMS)
async def test_program_loses_nothing(autojump_clock, build, steps):
    assert await shut_down(build, []) == await shut_down(build, steps) == (True, True, ())


@pytest.mark.parametrize("build", [hook_to_child, hook_to_pool_member])
async def test_hook_that_sends_against_the_order_is_told_what_to_do(autojump_clock, caplog, build):
    assert (await shut_down(build, []))[:2] == (False, False)
    assert "start the recipient first and pass its ref to the sender, or list it in the sender's needs=" in caplog.text
    assert await shut_down(build, ["outside"]) == (True, True, ())


@pytest.mark.parametrize("mapping", [dict, frozendict])
async def test_later_store_outlasts_a_hook_that_has_its_ref_in_a_mapping(autojump_clock, mapping):
    class Holder(Actor[object]):
        @handles(object)
        def keep(self, stores):
            self.stores = stores

        async def stopping(self, reason):
            await trio.sleep(1)
            await self.stores["main"].ask(Save("last"))

    disk = []
    async with open_system() as system:
        holder = await system.spawn(Holder)
        holder.tell(mapping(main=await system.spawn(Store, disk)))
    assert disk == ["last"]
