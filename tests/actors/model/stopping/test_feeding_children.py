"""A child that feeds its parent cannot cost the parent its backlog in a shutdown, or extend that backlog."""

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


@pytest.mark.actor_system(unread_failures=ActorStopped)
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


@pytest.mark.actor_system(unread_failures=ActorStopped)
async def test_backlog_of_a_refused_child_is_reported(autojump_clock):
    async def feeder(inbox, parent):
        async for seconds in inbox:
            await trio.sleep(seconds)
            await parent.send(0)

    async def start_child(context, parent):
        child = await context.spawn(feeder, parent, name="feeder")
        for _ in range(5):
            child.tell(1)

    async with open_system() as system:
        ref = await system.spawn(Importer, start_child, [])
        await trio.sleep(2.5)
        for row in range(20):
            ref.tell(row)
        with trio.move_on_after(0.001):  # A shutdown by itself would keep the parent open.
            await ref.drain()
    assert "/feeder lost 2 unprocessed messages" in str(system.report).splitlines()[0]
    assert not system.report.is_healthy()


async def test_timer_of_a_child_adds_only_one_tick_to_the_backlog(autojump_clock):
    async def ticker(inbox, parent):
        inbox.context.send_every(0.08, "tick")
        async for _ in inbox:
            parent.tell(0)

    async with open_system() as system:
        ref = await system.spawn(Importer, lambda context, me: context.spawn(ticker, me), stored := [])
        await trio.sleep(16.01)
        expected = len(stored) + 1 + ref.depth
    assert len(stored) == expected + 1
    assert system.report.is_healthy()


@pytest.mark.parametrize("has_needs", [False, True])
async def test_result_of_a_slow_child_reaches_its_parent(autojump_clock, caplog, has_needs):
    async def slow(inbox, parent):
        async for row in inbox:
            await trio.sleep(9)
            await parent.send(row)

    async def start_child(context, parent):
        (await context.spawn(slow, parent, name="slow", needs=[parent] * has_needs)).tell(7)

    async with open_system() as system:
        await system.spawn(Importer, start_child, stored := [])
    assert (stored, system.report.is_healthy(), caplog.text) == ([7], True, "")


@pytest.mark.parametrize("how", ["tell", "send"])
async def test_feeding_task_is_ended_and_loses_nothing(autojump_clock, caplog, how):
    class Reader(Feeder):
        async def feed(self):
            while True:
                self.accepted.append(0)
                self.parent.tell(0) if how == "tell" else await self.parent.send(0)
                await trio.sleep(0.03)

    accepted = []
    async with open_system() as system:
        await system.spawn(Importer, lambda context, me: context.spawn(Reader, me, accepted), stored := [])
        await trio.sleep(2)
    assert (stored, system.report.is_healthy(), caplog.text) == (accepted, True, "")
    assert trio.current_time() < 12
