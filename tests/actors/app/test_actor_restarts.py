"""An app's actor restarts promptly after a crash in a handler, and backs off from other failures."""

from itertools import pairwise

import pytest
import trio

from actors import Actor, ActorCrashed, Child, handles
from actors.app import App
from actors.app._running import KEEP_RESTARTING
from tests.actors._systems import Ask, AskSlowly, Break, BreakSlowly, Crash, Note, Recorder, outcome_of
from tests.actors.node._declaring import Count, Raise, Shop
from tests.actors.node._pair import open_pair


async def function_actor(inbox, log):
    async for msg in inbox:
        if isinstance(msg, Break):
            raise Crash
        inbox.reply(msg, msg.n)


class Delegating(Recorder):
    async def started(self):
        self.child = await self.context.spawn(Recorder, [])

    def crash(self, msg):
        self.child.tell(msg)
        return 0


class ReplyingFromTask(Recorder):
    def crash(self, msg):
        self.context.start_service(self.fail, self.context.later(msg))

    async def fail(self, reply):
        raise Crash


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize(
    ("body", "bad"),
    [
        (Recorder, Break(0)),
        (Recorder, BreakSlowly(0)),
        (function_actor, Break(0)),
        (Delegating, Break(0)),
        (ReplyingFromTask, Break(0)),
    ],
)
async def test_valid_request_waits_at_most_a_second_after_any_number_of_crashes(autojump_clock, body, bad):
    app = App("notes", store="embedded:")
    app.actor(body, [])
    async with app.open():
        ref = app.ref(body)
        for number in range(15):
            await outcome_of(ref.ask, bad)
            await trio.sleep(0.01)
            assert await ref.ask(Ask(number), timeout=1) == number
        assert ref.generation == 16


class Reconnecting(Actor[Note]):
    def __init__(self, starts, failing):
        self.starts, self.failing = starts, failing

    async def started(self):
        self.starts.append(trio.current_time())
        if "start" in self.failing:
            raise Crash
        self.context.start_soon(self.read)

    async def read(self):
        if "task" in self.failing:
            raise Crash

    @handles(Note)
    def note(self, msg):
        raise Crash


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize("place", ["start", "task"])
async def test_outage_backs_off_step_by_step_to_30_seconds_even_after_many_crashes(autojump_clock, place):
    app, starts, failing = App("notes", store="embedded:"), [], set()
    app.actor(Reconnecting, starts, failing)
    async with app.open():
        for _ in range(20):
            app.ref(Reconnecting).tell(Note(0))
            await trio.sleep(1.5)
        starts.clear()
        failing.add(place)
        app.ref(Reconnecting).tell(Note(0))
        await trio.sleep(200)
        failing.clear()
    delays = [later - earlier for earlier, later in pairwise(starts)]
    assert delays[0] < 2
    assert all(24 <= delay <= 30.001 for delay in delays[-3:])


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize("kind", ["long poll", "slow handler"])
async def test_failing_task_backs_off_although_a_request_is_in_progress(autojump_clock, kind):
    class Busy(Recorder):
        async def started(self):
            self.context.start_soon(self.read)

        async def read(self):
            await trio.sleep(0.05)
            raise Crash

        def answer(self, msg):
            self.poll = self.context.later(msg)

    app = App("notes", store="embedded:")
    app.actor(Busy, [])
    async with app.open():
        with trio.move_on_after(100):
            while True:
                await outcome_of(app.ref(Busy).ask, Ask(0) if kind == "long poll" else AskSlowly(0))
        assert 8 < app.ref(Busy).generation < 15


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
async def test_proxy_of_a_remote_actor_restarts_promptly_too(autojump_clock):
    async with open_pair(b_grants={"a": ["spawn", "stop"]}) as pair:
        pair.b.allow(Shop)
        supervision = await pair.here.supervise(KEEP_RESTARTING)
        ref = await supervision.start(Child(pair.a.remote(Shop, at="b")))
        for _ in range(15):
            with pytest.raises(ActorCrashed):
                await ref.ask(Raise("undeclared"))
            assert await ref.ask(Count(), timeout=1.1) == 0
