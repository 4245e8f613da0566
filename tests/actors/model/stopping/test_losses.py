"""A shutdown that loses a message is unhealthy, and names the cause and the remedy."""

import logging

import pytest
import trio

from actors import Actor, ActorStopped, Child, Group, NoMembers, Topic, handles, one_for_one, open_system
from actors.metadata_io import MetadataIo, SubmitNext
from actors.testing import UncleanSystem, eventually, open_test_system
from lifecycle import MetadataWriter, ShutdownReport

from ._actors import Save, Store, Worker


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


class Finder(Actor):
    """Holds no ref to its recipient, so only the start order says which must stop first."""

    def __init__(self, deliver):
        self.deliver = deliver

    async def stopping(self, reason):
        await trio.sleep(0.1)
        if (result := self.deliver[0](Save("last"))) is not None:
            await result


async def flush_to_a_later_store(system, disk):
    await system.spawn(Finder, deliver := [], name="sender")
    deliver.append((await system.spawn(Store, disk, name="store")).tell)


async def test_loss_is_unhealthy_and_names_its_remedy(autojump_clock, caplog):
    async with open_system() as system:
        await flush_to_a_later_store(system, disk := [])
    report = ShutdownReport.from_json(system.report.to_json())
    assert (disk, report.is_healthy()) == ([], False)
    assert str(report).splitlines()[0].endswith("/sender lost 1 message to /store, which had stopped")
    assert "start the recipient first" in caplog.text


async def test_loss_after_the_cutoff_advises_more_time(autojump_clock, caplog):
    async with open_system() as system:
        await system.spawn(Store, [], name="store")
        await system.spawn(Worker, 1, 25, name="sender")
    assert str(system.report).splitlines()[0].endswith("/sender lost 1 message to /store, which had stopped")
    assert "raise shutdown_within" in caplog.text


async def test_tell_from_outside_to_a_stopped_actor_is_unhealthy(autojump_clock, caplog):
    async with open_system() as system:
        await system.spawn(Store, [], 5)
        store = await system.spawn(Worker, 0, 0, None, name="store", needs=[await system.spawn(Store, [], 5)])
        system.drain()
        await store.wait_stopped()
        store.tell(0)
    assert not system.report.is_healthy()
    assert "stop sending when system.stopping is set" in caplog.text


@pytest.mark.actor_system(unread_failures=(ActorStopped, NoMembers))
@pytest.mark.parametrize("recipient", ["pool", "group"])
async def test_crash_on_a_router_without_members_is_unhealthy(autojump_clock, recipient):
    async with open_system() as system:
        pool, group = await system.pool(Store, [], size=2), Group("stores")
        group.join(pool.members[0])
        deliver = pool.ask if recipient == "pool" else group.round_robin().tell
        (await system.pool(forward, deliver, 25, size=1)).tell(0)
    assert "lost 1 message to a member of" in str(system.report).splitlines()[0]


async def test_test_kit_fails_a_test_that_loses_a_message(autojump_clock):
    with pytest.raises(UncleanSystem, match="/sender lost 1 message to /store"):
        async with open_test_system() as system:
            await flush_to_a_later_store(system, [])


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


@pytest.mark.parametrize("build", [stopped_recipient, stopped_system])
async def test_expected_loss_is_only_noted(autojump_clock, build):
    async with open_system() as system:
        await build(system, await system.spawn(Store, []))
    assert system.report.is_healthy()
    assert any("dropped" in note for note in system.report.annotations)


@pytest.mark.parametrize("build", [timer, background_task, farewell_to_parent])
async def test_messages_of_timers_tasks_and_hooks_are_not_dropped(autojump_clock, build):
    async with open_system() as system:
        await build(system, await system.spawn(Store, []))
    assert (system.report.is_healthy(), system.report.annotations) == (True, ())


@pytest.mark.parametrize("how", ["return", "stop", "drain"])
async def test_recipient_that_stops_itself_raises_no_alarm_unless_it_just_returns(autojump_clock, how):
    """A function may return because it has seen `context.stopping`, so the shutdown may be the cause of that loss."""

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
    assert system.report.is_healthy() == (how != "return")


@pytest.mark.actor_system(unread_failures=NoMembers)
async def test_group_that_never_had_members_is_no_loss_of_the_shutdown(autojump_clock):
    async with open_system() as system:
        (await system.pool(forward, Group("stores").round_robin().tell, 1, size=1)).tell(0)
    assert (system.crashes, system.report.is_healthy()) == (1, True)


async def test_later_sibling_gets_what_an_earlier_one_publishes(autojump_clock):
    topic = Topic("rows")

    def publish(msg):
        topic.publish(msg)

    async with open_system() as system:
        children = Child(forward, publish, 1, name="sender"), Child(Store, disk := [], name="store")
        sender, store = (await system.supervise(one_for_one(), *children)).children()
        topic.subscribe(store)
        sender.tell(0)
    assert (disk, system.report.is_healthy()) == ([0], True)


async def test_log_says_that_an_exchange_was_cut_off(autojump_clock, caplog):
    async def play(inbox):
        async for other in inbox:
            await trio.sleep(0.1)
            other.tell(inbox.context.ref)

    async with open_system() as system:
        (await system.spawn(play)).tell(await system.spawn(play))
    assert "lost 1 message of a loop that did not end" in str(system.report).splitlines()[0]
    assert "end the loop when context.stopping is true" in caplog.text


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
