"""Deferred replies with `DeferredReply`."""

import gc
from typing import Any

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import (
    Actor,
    ActorCrashed,
    ActorError,
    Backoff,
    Child,
    DeferredReply,
    NoReply,
    System,
    WrongThread,
    handles,
    one_for_all,
)
from tests.actors._systems import (
    Ask,
    Crash,
    DoNow,
    Note,
    cell_of,
    outcome_of,
    supervised,
)


class DeferringActor(Actor[Ask | Note | DoNow]):
    """An actor that defers asks and answers the oldest with the number in each `Note`."""

    def __init__(self) -> None:
        self.open: list[DeferredReply[int]] = []

    @handles(Ask)
    def ask(self, msg: Ask) -> DeferredReply[int]:
        later = self.context.later(msg)
        self.open.append(later)
        return later

    @handles(Note)
    def note(self, msg: Note) -> None:
        self.open.pop(0).set(msg.n)

    @handles(DoNow)
    def do(self, msg: DoNow) -> Any:
        return msg.fn(self)


async def test_deferred_reply_frees_the_actor(system: System) -> None:
    target = await system.spawn(DeferringActor)
    answers: list[int] = []

    async def ask(n: int) -> None:
        answers.append(await target.ask(Ask(n)))

    async with trio.open_nursery() as nursery:
        for n in range(3):
            nursery.start_soon(ask, n)
            await wait_all_tasks_blocked()
        assert await target.ask(DoNow(lambda actor: len(actor.open))) == 3
        for n in range(10, 13):
            target.tell(Note(n))
            await wait_all_tasks_blocked()
    assert answers == [10, 11, 12]


async def test_later_can_be_set_from_a_background_task(system: System) -> None:
    async def soon(actor: DeferringActor) -> None:
        await trio.sleep(3)
        actor.open[0].set(7)

    target = await system.spawn(DeferringActor)
    async with trio.open_nursery() as nursery:

        async def ask() -> None:
            assert await target.ask(Ask(1)) == 7
            assert trio.current_time() == 3

        nursery.start_soon(ask)
        await wait_all_tasks_blocked()
        await target.ask(DoNow(lambda actor: actor.context.start_soon(soon, actor)))


async def test_later_can_be_set_only_once(system: System) -> None:
    target = await system.spawn(DeferringActor)
    later: list[DeferredReply[int]] = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(target.ask, Ask(1))
        await wait_all_tasks_blocked()
        later.append(await target.ask(DoNow(lambda actor: actor.open[0])))
        later[0].set(1)
    assert later[0].done
    for call in (later[0].set, later[0].fail):
        with pytest.raises(ActorError, match="already replied to"):
            call(ValueError())  # type: ignore[arg-type]


async def test_dropped_later_raises_no_reply(system: System) -> None:
    target = await system.spawn(DeferringActor)
    async with trio.open_nursery() as nursery:

        async def ask() -> None:
            assert isinstance(await outcome_of(target.ask, Ask(1)), NoReply)

        nursery.start_soon(ask)
        await wait_all_tasks_blocked()
        await target.ask(DoNow(lambda actor: actor.open.clear()))
        gc.collect()
    assert cell_of(target).deferred.replies == set()


@pytest.mark.parametrize("mode", ["stop", "drain", "kill"])
async def test_pending_later_raises_no_reply_at_termination(system: System, mode: str) -> None:
    target = await system.spawn(DeferringActor)
    async with trio.open_nursery() as nursery:

        async def ask() -> None:
            assert isinstance(await outcome_of(target.ask, Ask(1)), NoReply)

        nursery.start_soon(ask)
        await wait_all_tasks_blocked()
        await getattr(target, mode)()


async def test_pending_later_raises_actor_crashed_at_restart(system: System) -> None:
    target = await supervised(system, DeferringActor)

    def crash(_: DeferringActor) -> None:
        raise Crash

    async with trio.open_nursery() as nursery:

        async def ask() -> None:
            error = await outcome_of(target.ask, Ask(1))
            assert isinstance(error, ActorCrashed)
            assert isinstance(error.cause, Crash)
            assert error.message == Ask(1)

        nursery.start_soon(ask)
        await wait_all_tasks_blocked()
        target.tell(DoNow(crash))


async def test_later_reports_a_cancelled_caller(system: System) -> None:
    target = await system.spawn(DeferringActor)
    with trio.move_on_after(1):
        await target.ask(Ask(1))
    target.tell(Ask(2))
    first, told = await target.ask(DoNow(lambda actor: actor.open))
    assert first.abandoned
    assert told.abandoned  # a tell has no caller
    async with trio.open_nursery() as nursery:
        nursery.start_soon(target.ask, Ask(3))
        await wait_all_tasks_blocked()
        (_, _, waited) = await target.ask(DoNow(lambda actor: actor.open))
        assert not waited.abandoned
        for _ in range(3):
            target.tell(Note(1))  # replies without a caller are dropped


@pytest.mark.actor_system(real_clock=True)
async def test_later_rejects_other_threads(system: System) -> None:
    target = await system.spawn(DeferringActor)
    async with trio.open_nursery() as nursery:

        async def ask() -> None:
            assert await target.ask(Ask(1)) == 5

        nursery.start_soon(ask)
        await wait_all_tasks_blocked()
        (later,) = await target.ask(DoNow(lambda actor: actor.open))
        for call in (later.set, later.fail):
            with pytest.raises(WrongThread):
                await trio.to_thread.run_sync(call, ValueError())
        await trio.to_thread.run_sync(trio.from_thread.run_sync, later.set, 5)


@pytest.mark.actor_system(unread_failures=Crash)
async def test_message_stashed_before_a_crash_is_still_answered(system: System) -> None:
    lives: list[int] = []

    class Late(Actor[Ask]):
        @handles(Ask)
        def ask(self, msg: Ask) -> int:
            lives.append(msg.n)
            if len(lives) == 1:
                self.context.stash()
                raise Crash
            return msg.n

    target = await supervised(system, Late)
    with trio.fail_after(1):
        assert await target.ask(Ask(1)) == 1
    assert lives == [1, 1]
    assert system.dead_letters.count == 0


@pytest.mark.parametrize("backoff", [None, Backoff(5)], ids=["immediate", "backoff"])
@pytest.mark.parametrize("crashing", ["target", "sibling"])
async def test_later_held_only_by_a_background_task_reports_the_crash(system, backoff, crashing) -> None:
    async def hold(later):
        await trio.sleep_forever()

    def move_to_task(actor):
        actor.context.start_soon(hold, actor.open.pop())

    def crash(actor):
        raise Crash

    async def ask():
        with pytest.raises(ActorCrashed) as raised:
            await target.ask(Ask(1))
        assert isinstance(raised.value.cause, Crash)

    children = [Child(DeferringActor, name=name) for name in ("target", "sibling")]
    await system.supervise(one_for_all(backoff=backoff), *children)
    target = system.find("target", DeferringActor)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        await wait_all_tasks_blocked()
        await target.ask(DoNow(move_to_task))
        await wait_all_tasks_blocked()
        system.find(crashing, DeferringActor).tell(DoNow(crash))
