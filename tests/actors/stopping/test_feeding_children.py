"""A child that feeds its parent cannot cost the parent its backlog in a shutdown, or extend that backlog."""

from __future__ import annotations

import pytest
import trio

from actors import Actor, ActorStopped, Child, handles, one_for_one, open_system


class Importer(Actor[int]):
    def __init__(self, start_child, stored):
        self.start_child, self.stored = start_child, stored

    async def started(self):
        await self.start_child(self.context, self.context.ref)

    @handles(int)
    async def store(self, row):
        await trio.sleep(0.1)
        self.stored.append(row)


class Feeder(Actor[int]):
    def __init__(self, parent, accepted, error=None):
        self.parent, self.accepted, self.error = parent, accepted, error

    async def started(self):
        self.context.start_soon(self.feed)

    async def feed(self):
        while not (self.error and self.context.system.stopping.is_set()):
            await self.parent.send(len(self.accepted))
            self.accepted.append(len(self.accepted))
            await trio.sleep(0.03)
        raise self.error

    @handles(int)
    async def work(self, seconds):
        await trio.sleep(seconds)


class Intermediate(Actor):
    def __init__(self, *args):
        self.args = args

    async def started(self):
        await self.context.spawn(Feeder, *self.args)


@pytest.mark.parametrize("how", ["shutdown", "drain"])
@pytest.mark.parametrize("position", ["child", "grandchild", "supervised"])
async def test_refusal_of_its_own_child_does_not_crash_the_parent(autojump_clock, position, how):
    async def start_child(context, parent):
        if position == "supervised":  # It is refused until it reaches the restart limit.
            await context.supervise(one_for_one(), Child(Feeder, parent, accepted))
        else:
            await context.spawn(Feeder if position == "child" else Intermediate, parent, accepted)

    accepted, stored = [], []
    async with open_system() as system:
        ref = await system.spawn(Importer, start_child, stored)
        await trio.sleep(2)
        if how == "drain":
            assert (await ref.drain()).kind == "drained"
    assert len(stored) > 60
    assert stored == accepted


async def test_other_failure_of_the_child_still_crashes_the_parent(autojump_clock):
    with pytest.RaisesGroup(KeyError):
        async with open_system() as system:
            await system.spawn(Importer, lambda context, me: context.spawn(Feeder, me, [], KeyError()), [])
            await trio.sleep(2)


async def test_backlog_of_a_refused_child_is_reported(autojump_clock):
    async def start_child(context, parent):
        child = await context.spawn(Feeder, parent, [], name="feeder")
        for _ in range(5):
            child.tell(1)

    async with open_system() as system:
        await system.spawn(Importer, start_child, [])
        await trio.sleep(2.5)
    assert "/feeder lost 2 unprocessed messages" in str(system.report).splitlines()[0]
    assert not system.report.is_healthy()


async def test_timer_of_a_child_adds_nothing_to_the_backlog(autojump_clock):
    async def ticker(inbox, parent):
        inbox.context.send_every(0.08, "tick")
        async for _ in inbox:
            parent.tell(0)

    async with open_system() as system:
        ref = await system.spawn(Importer, lambda context, me: context.spawn(ticker, me), stored := [])
        await trio.sleep(16.01)
        expected = len(stored) + 1 + ref.depth
    assert len(stored) == expected
    assert system.report.is_healthy()


@pytest.mark.parametrize("is_fixed", [False, True])
async def test_refused_result_of_a_childs_handler_is_reported_with_its_remedy(autojump_clock, caplog, is_fixed):
    async def slow(inbox, parent):
        async for row in inbox:
            await trio.sleep(9)
            await parent.send(row)

    async def start_child(context, parent):
        (await context.spawn(slow, parent, name="slow", needs=[parent] * is_fixed)).tell(7)

    async with open_system() as system:
        await system.spawn(Importer, start_child, stored := [])
    assert (stored == [7], system.report.is_healthy()) == (is_fixed, is_fixed)
    assert ("slow with needs=[context.ref]" in caplog.text) != is_fixed


@pytest.mark.parametrize("how", ["tell", "send"])
@pytest.mark.parametrize("is_fixed", [False, True])
async def test_remedy_for_a_feeding_task_is_to_stop_sending(autojump_clock, caplog, how, is_fixed):
    class Reader(Feeder):
        async def feed(self):
            while not (is_fixed and how == "tell" and self.context.system.stopping.is_set()):
                try:
                    self.parent.tell(0) if how == "tell" else await self.parent.send(0)
                except ActorStopped:
                    if is_fixed:
                        return
                    raise
                self.accepted.append(0)
                await trio.sleep(0.03)

    accepted = []
    async with open_system() as system:
        await system.spawn(Importer, lambda context, me: context.spawn(Reader, me, accepted), stored := [])
        await trio.sleep(2)
    remedy = "stop taking new input when context.system.stopping" if how == "tell" else "Catch ActorStopped and stop"
    assert (remedy in caplog.text, "needs=" in caplog.text) == (not is_fixed, False)
    assert not is_fixed or (stored, caplog.text) == (accepted, "")
