"""The order of termination notices, the ticks of an old instance, and what a shutdown does with accepted work."""

from __future__ import annotations

import pytest
import trio

from actors import Actor, Child, Mailbox, Terminated, coalesce, drop_stale, handles, one_for_one, open_system
from tests.actors._systems import BreakSlowly, Doer, DoNow, Note, Recorder, Urgent, busy, supervised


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


@pytest.mark.parametrize("tick", [Note(1), Urgent(1)])
async def test_restart_removes_queued_ticks_and_keeps_other_messages(system, tick):
    log = []
    ref = await supervised(system, Collector, log)
    await ref.ask(DoNow(lambda actor: actor.context.send_after(0.5, tick)))
    ref.tell(BreakSlowly(0))
    ref.tell(Note(2))
    await trio.sleep(2)
    assert log == [0, 2]


async def test_shutdown_reports_and_logs_dropped_messages(autojump_clock, caplog):
    async def forward(inbox, target):
        async for msg in inbox:
            await trio.sleep(1)
            target.tell(msg)

    async with open_system() as system:
        first = await system.spawn(forward, await system.spawn(Recorder, [], name="last"), name="first")
        for n in range(3):
            first.tell(Note(n))
    note = "messages to /last dropped because it stopped before their sender /first (order them with needs=): 3"
    assert system.report.is_healthy()
    assert system.report.annotations == (note,)
    assert [note in record.getMessage() for record in caplog.records if record.levelname == "WARNING"] == [True]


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
    assert stopped == {"/pool/1": 3, "/pool/2": 3, "/c": 3, "/d": 3, "/b": 6, "/a": 9}
