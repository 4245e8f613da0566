"""The order of termination notices, the ticks of an old instance, and what a shutdown does with accepted work."""

import pickle
import re

import pytest
import trio

from actors import (
    Actor,
    ActorCrashed,
    ActorStopped,
    Backoff,
    Child,
    Group,
    Mailbox,
    Terminated,
    Topic,
    coalesce,
    drop_stale,
    handles,
    one_for_one,
    open_system,
)
from tests.actors._systems import BreakSlowly, Crash, Do, Doer, DoNow, Note, Recorder, Urgent, busy, supervised

OUT_OF_TIME = "the work did not end in time, so shrink the backlog or raise shutdown_within"


class Collector(Recorder, Doer):
    @handles(Terminated)
    def terminated(self, msg):
        self.log.append("end")


async def collect(system, mailbox, before, own, after, **how):
    """Return what a busy watcher handles after it gets these notes, of which the watched actor sends `own`."""
    log = []
    collector, worker = await system.spawn(Collector, log, mailbox=mailbox), await system.spawn(Doer)
    await collector.ask(DoNow(lambda actor: actor.context.watch(worker, **how)))
    release = await busy(collector)
    for n in before:
        collector.tell(Note(n))
    await worker.ask(DoNow(lambda _: [collector.tell(Note(n)) for n in own]))
    await worker.stop()
    for n in after:
        collector.tell(Note(n))
    release.set()
    await trio.sleep(1)
    return log


@pytest.mark.parametrize(
    ("mailbox", "own", "after", "expected"),
    [
        (Mailbox(), [], [3], ["end", 1, 3]),
        (Mailbox(), [2], [3], [1, 2, "end", 3]),
        (Mailbox(2, "reject"), [2], [], [1, 2, "end"]),
        (Mailbox(2, "drop_oldest"), [2], [3], [2, "end", 3]),
        (Mailbox(2, "drop_oldest"), [2], [3, 4], ["end", 3, 4]),
        (Mailbox(policy=coalesce(lambda msg: msg.n % 10)), [2], [12], ["end", 1, 12]),
        (Mailbox(policy=drop_stale(5)), [2], [3], [1, 2, "end", 3]),
    ],
)
async def test_notice_waits_only_for_the_messages_of_its_actor(system, mailbox, own, after, expected):
    assert await collect(system, mailbox, [1], own, after) == expected


async def test_custom_notice_waits_too(system):
    assert await collect(system, Mailbox(), [1], [2], [3], as_=Urgent(0)) == [1, 2, 0, 3]


async def test_second_watch_with_another_message_logs_a_warning(system, caplog):
    collector, worker = await system.spawn(Collector, []), await system.spawn(Doer)
    for n, warnings in (1, 0), (1, 0), (2, 1):
        await collector.ask(DoNow(lambda actor, n=n: actor.context.watch(worker, as_=Note(n))))
        assert caplog.text.count("Call unwatch()") == warnings


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize("tick", [Note(1), Urgent(1)])
async def test_restart_removes_queued_ticks_and_keeps_other_messages(system, tick):
    log = []
    ref = await supervised(system, Collector, log)
    await ref.ask(DoNow(lambda actor: actor.context.send_after(0.5, tick)))
    ref.tell(BreakSlowly(0))
    ref.tell(Note(2))
    await trio.sleep(2)
    assert log == [0, 2]


class Closing(Recorder):
    async def stopping(self, reason):
        """Make a shutdown stop this actor at its cutoff."""


async def test_shutdown_reports_and_logs_dropped_messages(autojump_clock, caplog):
    async def forward(inbox, target):
        async for msg in inbox:
            await trio.sleep(0 if msg.n else 25)
            target.tell(msg)

    async with open_system() as system:
        first = await system.spawn(forward, await system.spawn(Closing, [], name="last"), name="first")
        for n in range(3):
            first.tell(Note(n))
    reason = "because it stopped before their sender /first"
    note = f"messages to /last dropped {reason} ({OUT_OF_TIME}): 3"
    assert not system.report.is_healthy()
    assert system.report.annotations == (note,)
    slow_handler, summary = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert "/first delays the shutdown" in slow_handler
    assert note in summary


@pytest.mark.parametrize(("options", "within"), [({}, 30), ({"shutdown": 28}, 30), ({}, 40)])
async def test_more_time_for_a_slow_supervised_sender_prevents_the_loss(autojump_clock, options, within):
    async def forward(inbox, target):
        async for msg in inbox:
            await trio.sleep(2)
            target.tell(msg)

    log = []
    async with open_system(shutdown_within=within) as system:
        supervision = await system.supervise(one_for_one())
        last = await supervision.start(Child(Closing, log))
        first = await supervision.start(Child(forward, last, **options))
        for n in range(13):
            first.tell(Note(n))
    is_advised = bool(options) or within > 30
    assert (len(log) == 13) == is_advised
    assert ["raise shutdown_within" in note for note in system.report.annotations] == ([] if is_advised else [True])


@pytest.mark.parametrize("kind", ["topic", "group"])
@pytest.mark.parametrize("fits", [False, True])
async def test_shutdown_reports_the_broadcasts_that_stopped_actors_miss(autojump_clock, kind, fits):
    async def forward(inbox, send):
        async for msg in inbox:
            await trio.sleep(0 if msg.n else 8 if fits else 25)
            send(msg)

    topic, group, log = Topic("news"), Group("news"), []
    for _ in range(2):  # The count starts over with each system.
        async with open_system() as system:
            refs = [await system.spawn(Closing, log) for _ in range(3)]
            for ref in refs:
                topic.subscribe(ref)
                group.join(ref)
            await refs.pop().stop()
            send = topic.publish if kind == "topic" else group.broadcast
            first = await system.spawn(forward, send, name="first")
            for n in range(2):
                first.tell(Note(n))
        reason = f"because it stopped before their sender /first ({OUT_OF_TIME})"
        note = f"messages to a recipient of {kind} 'news' dropped {reason}: 4"
        assert system.report.annotations == (() if fits else (note,))
        assert system.report.is_healthy() == fits
    assert len(log) == (8 if fits else 0)


@pytest.mark.parametrize("start", ["start_soon", "start_service"])
@pytest.mark.parametrize("restart", ["temporary", "permanent"])
async def test_task_that_sends_to_its_draining_actor_does_not_crash_it(autojump_clock, start, restart):
    accepted, handled = [], []

    class Connection(Actor[int]):
        mailbox = Mailbox(limit=5)

        async def started(self):
            getattr(self.context, start)(self.read)

        async def read(self):
            for n in range(1000):
                await self.context.ref.send(n)
                accepted.append(n)

        @handles(int)
        async def line(self, n):
            await trio.sleep(0.1)
            handled.append(n)

    async with open_system() as system:
        ref = await supervised(system, Connection, restart=restart)
        await trio.sleep(1.05)
    assert (handled, ref.generation, system.report.is_healthy()) == (accepted, 1, True)
    is_awaited = start == "start_service"  # It is work, and so runs until the cutoff.
    assert system.report.annotations == (f"messages to {ref.path} dropped: 1",) * is_awaited


async def test_task_that_sends_to_another_stopped_actor_crashes_its_own(system):
    other, ref = await system.spawn(Doer), await supervised(system, Doer, restart="temporary")
    await other.stop()
    await ref.ask(DoNow(lambda actor: actor.context.start_soon(other.send, DoNow(id))))
    assert isinstance((await ref.wait_stopped()).cause, ActorStopped)


async def pause(_):
    await trio.sleep(1)


async def test_task_that_its_stopping_actor_refuses_is_logged(autojump_clock, system, caplog):
    async def read(context):
        context.drain()
        await context.ref.send(DoNow(id))

    ref = await supervised(system, Doer, restart="temporary")
    ref.tell(DoNow(lambda actor: actor.context.start_soon(read, actor.context)))
    ref.tell(Do(pause))
    assert (await ref.wait_stopped()).kind == "drained"
    (record,) = caplog.records
    assert record.levelname == "WARNING"
    assert re.match(rf"actor {ref.path} is stopping, .* background task .*read", record.getMessage())


async def test_task_that_sends_to_a_namesake_in_another_system_crashes_its_actor(autojump_clock, system):
    async def forward(context):
        context.drain()
        await namesake.send(DoNow(id))

    ref = await supervised(system, Doer, restart="temporary")
    async with open_system() as other:
        namesake = await supervised(other, Doer)
    assert namesake.path == ref.path
    ref.tell(DoNow(lambda actor: actor.context.start_soon(forward, actor.context)))
    ref.tell(Do(pause))
    assert isinstance((await ref.wait_stopped()).cause, ActorStopped)


async def test_error_of_a_stopped_actor_can_be_pickled(system):
    ref = await system.spawn(Doer)
    await ref.stop()
    with pytest.raises(ActorStopped) as raised:
        await ref.send(DoNow(id))
    copy = pickle.loads(pickle.dumps(raised.value))
    assert (copy.path, copy.exit) == (ref.path, raised.value.exit)


async def test_request_of_a_task_to_its_own_actor_is_reported_once(autojump_clock):
    async with open_system() as system:
        ref = await system.spawn(Doer, name="own")
        ref.tell(DoNow(lambda actor: actor.context.start_soon(ref.ask, DoNow(id))))
        ref.tell(Do(pause))
        await trio.sleep(0.5)
        system.stop()
    assert system.report.annotations == ("messages to /own dropped: 1",)


@pytest.mark.parametrize(
    ("restart", "strategy"), [("temporary", {}), ("permanent", {"on": {ZeroDivisionError: "stop"}})]
)
async def test_crash_in_a_drain_of_its_own_is_an_ordinary_crash(autojump_clock, restart, strategy):
    async with open_system() as system:
        supervision = await system.supervise(one_for_one(**strategy))
        ref = await supervision.start(Child(Doer, restart=restart))
        for function in (lambda actor: actor.context.drain()), (lambda _: 1 / 0), id, id:
            ref.tell(DoNow(function))
        assert isinstance((await ref.wait_stopped()).cause, ZeroDivisionError)
        assert system.dead_letters.count == 3
    assert system.report.is_healthy()


@pytest.mark.parametrize("backoff", [None, Backoff(0.05)])
async def test_crash_just_before_a_drain_is_handled_by_the_supervisor(autojump_clock, backoff):
    for _ in range(20):  # Trio runs the supervisor and the caller in random order.
        async with open_system() as system:
            pool = await system.pool(Recorder, [], size=2, strategy=one_for_one(backoff=backoff))
            with pytest.raises(ActorCrashed):
                await pool.ask(BreakSlowly())
            assert (await pool.drain()).kind == "drained"
        assert system.report.is_healthy()


async def test_independent_children_stop_together_and_declared_ones_in_order(autojump_clock):
    stopped = {}

    class Flusher(Actor):
        async def stopping(self, reason):
            await trio.sleep(3)
            stopped[self.context.path] = trio.current_time()

    async with open_system() as system:
        await system.pool(Flusher, size=2, name="pool")
        declared = [Child(Flusher, name=name, restart="temporary") for name in "ab"]
        supervision = await system.supervise(one_for_one(), *declared)
        for name in "cd":
            await supervision.start(Child(Flusher, name=name, restart="temporary"))
    overlapping = 3 + 29 / 30
    assert stopped == pytest.approx(
        {"/c": 3, "/d": 3, "/b": 6, "/a": 9, "/pool/1": overlapping, "/pool/2": overlapping}
    )
