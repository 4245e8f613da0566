"""A shutdown that loses a message of a handler or hook is unhealthy, and names the cause and the remedy."""

from __future__ import annotations

import logging

import pytest
import trio

from actors import Actor, Child, Group, Topic, handles, one_for_one, open_system
from actors.metadata_io import MetadataIo, SubmitNext
from actors.testing import UncleanSystem, eventually, open_test_system
from lifecycle import MetadataWriter, ShutdownReport

from ._actors import Save, Store, Worker, idle


async def forward(inbox, deliver, seconds):
    async for number in inbox:
        await trio.sleep(seconds)
        if (result := deliver(Save(number))) is not None:
            await result


class Flusher(Actor):
    def __init__(self, store):
        self.store = store

    async def stopping(self, reason):
        await trio.sleep(0.1)
        self.store.tell(Save("last"))


async def slow_handler(system, disk, is_fixed):
    store = await system.spawn(Store, disk, name="store")
    await system.spawn(Worker, 1, 10, name="sender", needs=[store] if is_fixed else [])


async def final_flush(system, disk, is_fixed):
    store = await system.spawn(Store, disk, name="store")
    await system.spawn(Flusher, store, name="sender", needs=[store] if is_fixed else [])


async def wrong_order(system, disk, is_fixed):
    def deliver(msg):
        store.tell(msg)

    children = [Child(forward, deliver, 1, name="sender"), Child(Store, disk, name="store")]
    await system.supervise(one_for_one(), *(children[::-1] if is_fixed else children))
    store = system.find("/store", Store)
    system.find("/sender", forward).tell(0)


async def slow_sibling(system, disk, is_fixed):
    sender = Child(Worker, 1, 10, name="sender", shutdown=11 if is_fixed else None)
    await system.supervise(one_for_one(), Child(Store, disk, name="store"), *idle(4), sender)


async def slow_child(system, disk, is_fixed):
    class Parent(Store):
        async def started(self):
            me = self.context.ref
            (await self.context.spawn(forward, me.tell, 10, name="sender", needs=[me] if is_fixed else [])).tell(0)

    await system.spawn(Parent, disk, name="store")


async def refused_ask(system, disk, is_fixed):
    store = await system.spawn(Store, disk, name="store")
    supervision = await system.supervise(one_for_one(), name="pool", needs=[store] if is_fixed else [])
    (await supervision.start(Child(forward, store.ask, 10, name="sender"))).tell(0)


@pytest.mark.parametrize(
    ("build", "remedy"),
    [
        (slow_handler, "start /sender with needs=[the recipient]"),
        (final_flush, "start /sender with needs=[the recipient]"),
        (wrong_order, "start /store before /sender"),
        (slow_sibling, "give /sender more time with Child(shutdown=)"),
        (slow_child, "start /store/sender with needs=[context.ref]"),
        (refused_ask, "start /pool with needs=[the recipient]"),
    ],
)
@pytest.mark.parametrize("is_fixed", [False, True])
async def test_loss_is_unhealthy_and_its_remedy_works(autojump_clock, caplog, build, remedy, is_fixed):
    disk = []
    async with open_system() as system:
        await build(system, disk, is_fixed)
    report = ShutdownReport.from_json(system.report.to_json())
    assert (bool(disk), report.is_healthy(), remedy not in caplog.text) == (is_fixed, is_fixed, is_fixed)
    assert str(report).splitlines()[0].endswith("/sender lost 1 message to /store, which had stopped") != is_fixed


@pytest.mark.parametrize("recipient", ["pool", "group"])
async def test_crash_on_a_router_without_members_is_unhealthy(autojump_clock, recipient):
    async with open_system() as system:
        pool, group = await system.pool(Store, [], size=2), Group("stores")
        group.join(pool.members[0])
        deliver = pool.ask if recipient == "pool" else group.round_robin().tell
        (await system.pool(forward, deliver, 10, size=1)).tell(0)
    assert "lost 1 message to a member of" in str(system.report).splitlines()[0]


async def test_test_kit_fails_a_test_that_loses_a_message(autojump_clock):
    with pytest.raises(UncleanSystem, match="/sender lost 1 message to /store"):
        async with open_test_system() as system:
            await final_flush(system, [], False)


async def timer(system, store):
    class Ticker(Actor[str]):
        async def started(self):
            self.context.send_every(0.1, Save("tick"), to=store)
            self.context.send_after(0, "flush")

        @handles(str)
        async def flush(self, msg):
            await trio.sleep(10)
            store.tell(Save("heartbeat"))

    await system.spawn(Ticker)
    await trio.sleep(1)


async def background_task(system, store):
    async def sensor(inbox):
        inbox.ready()
        while not inbox.context.stopping:
            await trio.sleep(0.3)
            store.tell(Save("reading"))

    await system.spawn(sensor)
    await trio.sleep(1)


async def stopped_recipient(system, store):
    (await system.spawn(forward, store.tell, 1)).tell(0)
    await store.drain()


async def stopped_system(system, store):
    (await system.spawn(forward, store.tell, 1)).tell(0)
    await trio.sleep(0.5)
    system.stop()


async def farewell_to_parent(system, store):
    class Parent(Store):
        async def started(self):
            await self.context.spawn(Flusher, self.context.ref)

    await system.spawn(Parent, [])


@pytest.mark.parametrize("build", [timer, background_task, stopped_recipient, stopped_system, farewell_to_parent])
async def test_expected_loss_is_only_noted(autojump_clock, build):
    async with open_system() as system:
        await build(system, await system.spawn(Store, []))
    assert system.report.is_healthy()
    assert any("dropped" in note for note in system.report.annotations)


@pytest.mark.parametrize("how", ["return", "stop", "drain"])
async def test_recipient_that_stops_itself_raises_no_alarm(autojump_clock, caplog, how):
    async def first_wins(inbox):
        async for _ in inbox:
            if how == "return":
                return
            getattr(inbox.context, how)()

    async with open_system() as system:

        def deliver(msg):
            collector.tell(msg)

        collector, pool = await system.spawn(first_wins), await system.pool(forward, deliver, 1, size=1)
        for number in range(3):
            pool.tell(number)
    assert (system.report.is_healthy(), "needs=" in caplog.text) == (True, False)


async def test_group_that_never_had_members_is_no_loss_of_the_shutdown(autojump_clock):
    async with open_system() as system:
        (await system.pool(forward, Group("stores").round_robin().tell, 1, size=1)).tell(0)
    assert (system.crashes, system.report.is_healthy()) == (1, True)


async def test_remedy_for_a_subscriber_depends_on_its_position(autojump_clock, caplog):
    topic = Topic("rows")

    def publish(msg):
        topic.publish(msg)

    async with open_system() as system:
        children = Child(forward, publish, 1, name="sender"), Child(Store, [], name="store")
        sender, store = (await system.supervise(one_for_one(), *children)).children()
        topic.subscribe(store)
        sender.tell(0)
    assert (system.report.is_healthy(), "start /store before /sender" in caplog.text) == (False, True)


async def test_log_says_that_an_exchange_was_cut_off(autojump_clock, caplog):
    async def play(inbox):
        async for other in inbox:
            await trio.sleep(0.1)
            other.tell(inbox.context.ref)

    async with open_system() as system:
        (await system.spawn(play)).tell(await system.spawn(play))
    assert (system.report.is_healthy(), "looked endless and was cut off" in caplog.text) == (True, True)


@pytest.mark.parametrize("when", ["before", "during"])
async def test_metadata_write_that_fails_during_the_shutdown_is_unhealthy(tmp_path, when):
    class Reader(Actor):
        async def stopping(self, reason):
            writer.tell(SubmitNext("offsets", tmp_path / ("bad" if when == "during" else "good"), b"42"))

    (tmp_path / "bad" / "entry").mkdir(parents=True)
    async with open_system() as system:
        supervision = await system.supervise(one_for_one())
        writer = await supervision.start(Child(MetadataIo, MetadataWriter.of(system.service, "state"), name="writer"))
        await supervision.start(Child(Reader))
        if when == "before":
            receipt = await writer.ask(SubmitNext("other", tmp_path / "bad", b"1"))
            await eventually(lambda: receipt.outcome)
    assert system.report.is_healthy() == (when == "before")
    assert str(system.report).splitlines()[0].endswith("/writer lost 1 metadata write") == (when == "during")


async def test_report_counts_a_late_actor_once_with_its_true_duration(autojump_clock):
    async with open_system() as system:
        await system.supervise(one_for_one(), Child(Worker, 1, 100, None, name="worker"), name="service")
    first, total, *_, last = str(system.report).splitlines()
    assert first.endswith(": /service/worker was cancelled at the deadline")
    assert total == "  total: 1 task completed, 1 task timed out"
    assert "worker  killed, 29.000 s, 1 task timed out" in last


async def deaf(inbox):
    inbox.ready()
    await trio.sleep(20)


async def slow_to_leave(inbox):
    async for _ in inbox:
        pass
    await trio.sleep(20)


@pytest.mark.parametrize(
    ("args", "how", "text"),
    [
        ((deaf,), "stop", "stop() is waiting for /actor, which is not reading its inbox"),
        ((slow_to_leave,), "drain", "drain() is waiting for the code after the inbox loop of /actor"),
        ((Worker, 1, 20, None), "stop", "the int handler of /actor, which has run for 6 s"),
        ((Store, [], 20), "kill", "the stopping hook or a context manager of /actor"),
        ((Worker, 20, 1, None), "drain", None),
    ],
)
async def test_slow_stop_logs_once_what_it_waits_for(autojump_clock, caplog, args, how, text):
    async with open_system() as system:
        ref = await system.spawn(*args, name="actor")
        await trio.sleep(1)
        await getattr(ref, how)()
    warnings = [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]
    assert [text in warning for warning in warnings] == ([] if text is None else [True])
