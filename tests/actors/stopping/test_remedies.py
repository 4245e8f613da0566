"""Each remedy that a shutdown logs works when it is followed as written.

A program takes the steps that its author has applied. Without them it must log the remedy, and with them it must
finish all its work in a healthy shutdown that logs nothing about a loss.
"""

from __future__ import annotations

import logging
import queue
import signal
from collections import deque
from contextlib import suppress

import pytest
import trio

from actors import Actor, ActorStopped, Child, handles, one_for_one, open_system
from tests._subprocess import Child as Process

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


async def slow_hook_with_needs(system, disk, steps):
    await slow_hook(system, disk, ["needs"])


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
    """Asks the actor that `find` returns, after the time for which an idle one stays open."""

    def __init__(self, find):
        self.find = find

    @handles(int)
    async def work(self, seconds):
        await trio.sleep(seconds)
        for number in range(ROWS):
            await self.find().ask(Save(number))


def refused(start, find=lambda system, ref: ref):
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


refused_ask = refused(lambda system, disk: system.spawn(Store, disk))
refused_by_pool = refused(lambda system, disk: system.pool(Store, disk, size=2))
not_found = refused(lambda system, disk: system.spawn(Store, disk, name="store"), lambda s, _: s.find("/store", Store))

KEEP_OPEN = "list it in that one's needs=, or start it first under the same supervisor"
NOT_FOUND = "list it before its dependents in one supervisor, or start them with needs="
CASES = {
    "needs": (pipeline, "each earlier stage must list the next one too", ["needs", "earlier stages"]),
    "one supervisor": (pipeline, "or else start all stages under one supervisor, the last", ["one supervisor"]),
    "needs and time": (slow_hook, "/batcher with needs=[the recipient], and raise shutdown_within", ["needs", "time"]),
    "time": (slow_hook_with_needs, "needs= waits for half of the timeout, or up to three quarters", ["time"]),
    "second need": (child_with_two_recipients, "start /parent with needs=[the recipient];", ["needs"]),
    "parent": (hook_to_parent, "start /parent/batcher with needs=[context.ref])", ["needs"]),
    "child": (hook_to_child, "spawn the recipient outside the sender, and list it in needs=", ["outside"]),
    "pool member": (hook_to_pool_member, "an actor outside their supervisor, and list it in needs=", ["outside"]),
    "order": (wrong_order, "start /store before /sender", ["order"]),
    "child's time": (silent_sibling, "give /sender more time with Child(shutdown=)", ["shutdown"]),
    "supervisor's time": (silent_sibling, "Child(shutdown=), or raise shutdown_within", ["time"]),
    "mutual siblings": (siblings_that_send_to_each_other, "only reply, and start the one that replies first", ["ask"]),
    "mutual needs": (recipient_that_needs_its_sender, "only reply, and give needs= only to the one that asks", ["ask"]),
    "own queue": (own_queue, "keep waiting tasks in a mailbox, as system.pool() does", ["pool"]),
    "refused, needs": (refused_ask, KEEP_OPEN, ["needs"]),
    "refused, order": (refused_ask, KEEP_OPEN, ["one supervisor"]),
    "refused by a pool": (refused_by_pool, KEEP_OPEN, ["needs"]),
    "not found, needs": (not_found, NOT_FOUND, ["needs"]),
    "not found, order": (not_found, NOT_FOUND, ["one supervisor"]),
}


@pytest.mark.parametrize(("build", "remedy", "steps"), CASES.values(), ids=CASES)
async def test_remedy_for_a_lost_message_works(autojump_clock, caplog, build, remedy, steps):
    async def run(steps):
        caplog.clear()
        async with open_system(shutdown_within=60 if "time" in steps else 30) as system:
            await build(system, disk := [], steps)
        return set(range(ROWS)) <= set(disk), system.report

    is_complete, _ = await run([])
    assert not is_complete
    assert remedy in caplog.text
    assert "Spawn it again" not in caplog.text
    is_complete, report = await run(steps)
    assert (is_complete, report.is_healthy(), report.annotations) == (True, True, ())


@pytest.mark.parametrize("is_first_sibling", [False, True])
async def test_remedy_for_a_looping_handler_works(autojump_clock, caplog, is_first_sibling):
    async def poller(inbox, store, has_ended):
        async for _ in inbox:
            with suppress(ActorStopped):
                while not has_ended(inbox.context):
                    await store.ask(Save(0))
                    await trio.sleep(0.1)

    async def seconds_to_stop(has_ended):
        caplog.clear()
        async with open_system() as system:
            child = Child(poller, await system.spawn(Store, []), has_ended, name="poller")
            await system.supervise(one_for_one(), child, *[Child(Store, [], 6)] * is_first_sibling)
            system.find("/poller", poller).tell("start")
            await trio.sleep(1)
            began = trio.current_time()
        assert system.report.is_healthy()
        return trio.current_time() - began

    assert await seconds_to_stop(lambda context: False) > 20
    (warning,) = [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]
    assert warning.startswith("actor /poller delays the shutdown: its str handler has run for 6 s")
    if is_first_sibling:  # It has not been asked to stop yet.
        assert warning.endswith("make it return when context.system.stopping is set.")
        assert await seconds_to_stop(lambda context: context.system.stopping.is_set()) == pytest.approx(6, abs=0.2)
    else:
        assert warning.endswith("make it return when context.stopping is true.")
        assert await seconds_to_stop(lambda context: context.stopping) < 0.2
    assert caplog.records == []


@pytest.mark.parametrize("how", ["kill", "stop"])
async def test_forced_shutdown_advises_no_order(autojump_clock, caplog, how):
    class Late(Actor):
        async def stopping(self, reason):
            await trio.sleep(0.5)
            store.tell(Save(0))
            with pytest.raises(ActorStopped, match="Catch ActorStopped and stop sending" if how == "kill" else None):
                await store.ask(Save(0))

    async with open_system() as system:
        store = await system.spawn(Store, [])
        await system.spawn(Late)
        system.drain()
        await trio.sleep(0.1)
        getattr(system, how)()  # A second signal kills, too.
    assert "dropped because it stopped before their sender" in caplog.text
    assert "needs=" not in caplog.text


@pytest.mark.parametrize("is_fixed", [False, True])
async def test_remedy_for_a_lane_call_in_a_hook_works(caplog, is_fixed):
    class Closing(Actor):
        async def stopping(self, reason):
            await (trio.to_thread.run_sync if is_fixed else self.context.service.lanes.storage_io.run)(disk.append, 0)

    async with open_system() as system:
        await system.supervise(one_for_one(), Child(Closing))
        disk = []
    assert (disk == [0], system.report.is_healthy()) == (is_fixed, is_fixed)
    assert ("use trio.to_thread.run_sync instead of a lane" in caplog.text) != is_fixed
    assert "needs=" not in caplog.text


@pytest.mark.parametrize("recipient", ["itself", "temporary", "stopped"])
async def test_refusal_that_no_order_prevents_advises_catching_it(autojump_clock, recipient):
    class Sender(Actor):
        async def stopping(self, reason):
            try:
                await (self.context.ref if recipient == "itself" else store).send(Save(0))
            except ActorStopped as error:
                texts.append(str(error))

    async with open_system() as system:
        supervision, texts = await system.supervise(one_for_one(), Child(Sender)), []
        store = await supervision.start(Child(Store, [], restart="temporary"))
        if recipient == "stopped":
            await store.stop()
    (text,) = texts
    assert text.endswith("The system is shutting down. Catch ActorStopped and stop sending.")
    assert system.report.is_healthy()


@pytest.mark.parametrize("is_fixed", [False, True])
async def test_remedy_for_a_blocking_read_works(caplog, is_fixed):
    source, is_reading = queue.Queue(), queue.Queue()

    def read(*_):
        is_reading.put(True)
        source.get(timeout=60)

    class Reader(Actor):
        async def started(self):
            lanes = self.context.service.lanes
            if is_fixed:
                lanes.start_thread(read, name="reader", wake=lambda: source.put(None))
            else:
                self.context.start_soon(lanes.storage_io.run, read)

        async def stopping(self, reason):
            source.put(None)

    async with open_system() as system:
        await system.spawn(Reader)
        await trio.to_thread.run_sync(is_reading.get)
    assert system.report.is_healthy()
    assert ("lanes.start_thread(fn, name=..., wake=...)" in caplog.text) != is_fixed


@pytest.mark.parametrize("is_fixed", [False, True])
async def test_remedy_for_a_task_that_starts_work_too_late_works(autojump_clock, caplog, is_fixed):
    class Poller(Actor):
        async def started(self):
            self.context.start_soon(self.poll)

        async def poll(self):
            try:
                await trio.sleep_forever()
            finally:
                with suppress(ActorStopped if is_fixed else ()):
                    self.context.start_soon(trio.sleep, 0)

    async with open_system() as system:
        await system.spawn(Poller)
    assert system.report.is_healthy()
    assert ("has ended with ActorStopped. Catch it if that is expected." in caplog.text) != is_fixed


@pytest.mark.parametrize("shutdown", [None, 10])
async def test_remedy_for_a_child_that_its_supervisor_cancels_works(autojump_clock, caplog, shutdown):
    async with open_system() as system:
        store = await system.spawn(Store, disk := [])
        supervision = await system.supervise(one_for_one())
        fill(await supervision.start(Child(stage, lambda: store, 8, shutdown=shutdown)))
        await trio.sleep(1)
        await supervision.stop()
    assert (disk == [0], "Set Child(shutdown=)" in caplog.text) == (shutdown is not None, shutdown is None)


SECOND_SIGNAL = """
import trio

async def store(inbox):
    async for _ in inbox:
        pass

async def sender(inbox, target):
    async for _ in inbox:
        pass
    await target.wait_stopped()
    try:
        print("draining", flush=True)
        await trio.sleep_forever()
    finally:
        target.tell("last")

async def serve(system):
    await system.spawn(sender, await system.spawn(store))
    print("started", flush=True)
    await system.wait_stopped()
"""


@pytest.mark.system
def test_second_signal_advises_no_order(tmp_path):
    (tmp_path / "service.py").write_text(SECOND_SIGNAL)
    with Process("-m", "actors.cli", "run", "service:serve", cwd=tmp_path) as process:
        for line in ("started", "draining"):
            assert process.read_line() == line
            process.signal(signal.SIGINT)
        status, _, errors = process.finish()
    assert status != 0
    assert "dropped because it stopped before their sender" in errors
    assert "needs=" not in errors
