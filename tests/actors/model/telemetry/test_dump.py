"""Snapshots from `System.dump`."""

import pytest
import trio
import trio.testing
from freezegun import freeze_time

from actors import Backoff, Child, Inbox, NoReply, Request, System, TreeDump, one_for_one, open_system
from tests.actors._systems import Crash, Doer, Note, Recorder, busy, outcome_of, supervised
from tests.actors._trees import Member, calls, crash, settled, sleeps, spawns, supervises


class UnansweredRequest(Request[int]):
    """A request that never gets a reply."""


async def test_dump_lists_children_under_their_parent_in_start_order(actor_system: System) -> None:
    top = await actor_system.spawn(Doer, name="top")
    await actor_system.spawn(Doer, name="other")
    supervision = await top.ask(supervises(one_for_one(), Child(Doer, name="a"), Child(Doer, name="b")))
    await top.ask(spawns(Doer, name="c"))
    await supervision.child("a", Doer).ask(spawns(Doer, name="leaf"))
    assert [(actor.level, actor.path) for actor in actor_system.dump().actors] == [
        (0, "/top"),
        (1, "/top/supervisor-1"),
        (2, "/top/a"),
        (3, "/top/a/leaf"),
        (2, "/top/b"),
        (1, "/top/c"),
        (0, "/other"),
    ]
    assert all(actor_system.find(actor.path, Doer) for actor in actor_system.dump().actors if "super" not in actor.path)


async def test_dump_has_state_depth_message_age_and_stack(actor_system: System) -> None:
    ref = await actor_system.spawn(Doer, name="busy")
    idle = await actor_system.spawn(Recorder, [], name="idle")
    idle.tell(Note(1))
    ref.tell(sleeps(100))
    await settled()
    for _ in range(3):
        ref.tell(calls(lambda _: None))
    await settled(2.5)
    working, resting = actor_system.dump().actors
    assert (working.state, working.queued, working.handled, working.generation) == ("running", 3, 0, 1)
    assert (working.body, working.message, working.age) == ("Doer", "Do", 2.5)
    assert "sleep" in working.stack[-1]
    assert "_systems.py" in working.stack[0]  # The framework's frames would come before the handler's.
    assert "Doer.do" in working.stack[0]
    assert (resting.state, resting.queued, resting.handled, resting.message) == ("idle", 0, 1, None)
    assert (resting.age, resting.stack) == (0, ())
    await ref.kill()


@pytest.mark.parametrize("is_function", [False, True])
@pytest.mark.parametrize("rate", [None, 1000])
def test_the_age_of_a_message_follows_the_clock_of_the_run(is_function, rate):
    async def function(inbox):
        async for _ in inbox:
            await trio.sleep_forever()

    async def main():
        async with open_system() as system:
            ref = await system.spawn(function if is_function else Doer)
            await trio.sleep(pause)
            sent_at = trio.current_time()
            ref.tell(sleeps(1e9))
            await trio.testing.wait_all_tasks_blocked()
            await trio.sleep(pause)
            assert 0.99 * pause <= system.dump().actors[0].age <= trio.current_time() - sent_at
            await ref.kill()

    pause = 0.01 * (rate or 1)
    trio.run(main, clock=rate and trio.testing.MockClock(rate))


@pytest.mark.parametrize("is_function", [False, True])
@pytest.mark.parametrize("is_asked", [False, True])
async def test_the_age_of_a_message_does_not_count_from_an_earlier_ask(is_function, is_asked):
    async def function(inbox):
        async for message in inbox:
            inbox.reply(message, await message.fn(None))

    async with open_system() as system, trio.open_nursery() as nursery:
        ref = await system.spawn(function if is_function else Doer)
        for _ in range(3):
            await ref.ask(sleeps(0))
            await trio.sleep(0.01)
        sent_at = trio.current_time()
        nursery.start_soon(outcome_of, ref.ask if is_asked else ref.send, sleeps(1e9))
        await trio.testing.wait_all_tasks_blocked()
        assert 0 < system.dump().actors[0].age <= trio.current_time() - sent_at
        await ref.kill()


@pytest.mark.parametrize("is_function", [False, True])
def test_the_age_of_a_message_follows_a_clock_that_is_frozen_while_the_system_runs(is_function):
    async def function(inbox):
        async for _ in inbox:
            await trio.sleep_forever()

    async def main():
        async with open_system() as system:
            ref = await system.spawn(function if is_function else Doer)
            with freeze_time() as frozen:
                ref.tell(sleeps(1e9))
                await trio.testing.wait_all_tasks_blocked()
                frozen.tick(100)
                age = system.dump().actors[0].age
            await ref.kill()
            return age

    assert trio.run(main) == pytest.approx(100)


async def test_inbox_done_clears_the_current_message(actor_system: System) -> None:
    async def waits_elsewhere(inbox: Inbox[Note]) -> None:
        async for _ in inbox:
            inbox.done()
            inbox.done()
            await trio.sleep(100)

    ref = await actor_system.spawn(waits_elsewhere)
    ref.tell(Note(1))
    await settled(2)
    (actor,) = actor_system.dump().actors
    assert (actor.handled, actor.message, actor.age) == (1, None, 0)
    await ref.kill()


async def test_inbox_done_without_a_reply_raises_no_reply(actor_system: System) -> None:
    async def silent(inbox: Inbox[UnansweredRequest]) -> None:
        async for _ in inbox:
            inbox.done()
            await trio.sleep(100)

    ref = await actor_system.spawn(silent)
    with pytest.raises(NoReply):
        await ref.ask(UnansweredRequest())
    assert trio.current_time() < 100
    await ref.kill()


@pytest.mark.actor_system(unread_failures=Crash)
async def test_dump_shows_restarting_and_stopping_actors(actor_system: System) -> None:
    child = await supervised(actor_system, Doer, backoff=Backoff(10))
    await crash(child)
    parent = await actor_system.spawn(Member, [], 5.0, name="parent")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(parent.stop)
        await settled()
        states = {actor.path: (actor.state, actor.stack) for actor in actor_system.dump().actors}
        assert states["/supervisor/child"] == ("restarting", ())
        assert states["/parent"][0] == "stopping"
        assert "sleep" in states["/parent"][1][-1]
    await settled(10)
    assert [actor.generation for actor in actor_system.dump().actors] == [1, 2]


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_the_last_error_outlives_the_restart(actor_system: System) -> None:
    child = await supervised(actor_system, Doer)
    await crash(child, ValueError("first"))
    await crash(child, ValueError("a long\n\n  story " + "x" * 3000))
    actor = actor_system.dump().actors[-1]
    assert (actor.generation, actor.state, actor.capacity) == (3, "idle", 1000)
    assert actor.error is not None
    assert actor.error == "ValueError: a long story " + "x" * 3000
    assert f"last error {actor.error}" in str(actor_system.dump())


async def test_an_actor_may_dump_its_own_system(actor_system: System) -> None:
    ref = await actor_system.spawn(Doer, name="self")
    await ref.ask(sleeps(1))
    dump: TreeDump = await ref.ask(calls(lambda actor: actor.context.system.dump()))
    (actor,) = dump.actors
    assert (actor.message, actor.age) == ("DoNow", 0)


async def test_dump_formats_as_text(actor_system: System) -> None:
    top = await actor_system.spawn(Doer, name="top")
    recorder = await top.ask(spawns(Recorder, [], name="log"))
    free = await busy(recorder)
    lines = str(actor_system.dump()).splitlines()
    assert lines[0] == "system system: 2 actors"
    assert lines[1] == "  /top  Doer  idle  0 queued, 1 handled"
    assert lines[2] == "    /top/log  Recorder  running  0 queued, 0 handled, handling Hold for 0.000 s"
    assert all(line.startswith("        at ") for line in lines[3:])
    free.set()
