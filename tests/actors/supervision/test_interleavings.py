"""Supervision in many orders of events: what must hold however failures, asks and stops meet."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import (
    Actor,
    ActorCrashed,
    ActorStopped,
    Child,
    Exit,
    Request,
    handles,
    one_for_all,
    one_for_one,
    rest_for_one,
)
from actors.testing import explored
from tests.actors._systems import Crash

if TYPE_CHECKING:
    from actors import Ref, System

NAMES = "abc"


@attrs.frozen
class Work(Request[int]):
    """Answered with the number of the life, in two steps; or it ends that life."""

    fails: bool = False


@attrs.define
class Lives:
    """Who lives at this moment, and how often each has been started and told of its end."""

    now: list[str] = attrs.field(factory=list[str])
    begun: dict[str, int] = attrs.field(factory=lambda: dict.fromkeys(NAMES, 0))
    ended: dict[str, int] = attrs.field(factory=lambda: dict.fromkeys(NAMES, 0))


class Worker(Actor[Work]):
    """Checks at each start that those that are to have ended before have, and that the others live."""

    def __init__(self, lives: Lives, together: str) -> None:
        self.lives = lives
        self.together = together
        self.number = 0

    async def started(self) -> None:
        await trio.lowlevel.checkpoint()
        name = self.context.name
        self.lives.begun[name] += 1
        self.number = self.lives.begun[name]
        after = [other for other in self.lives.now if other >= name]
        if name in self.together:
            assert not [other for other in after if other in self.together or other == name], "it has come too early"
        else:
            assert name not in after, "it lives twice"
        self.lives.now.append(name)

    async def restarting(self, cause: BaseException) -> None:
        await self.end()

    async def stopping(self, reason: object) -> None:
        await self.end()

    async def end(self) -> None:
        await trio.lowlevel.checkpoint()
        self.lives.now.remove(self.context.name)
        self.lives.ended[self.context.name] += 1

    @handles(Work)
    async def work(self, msg: Work) -> int:
        number = self.number
        await trio.lowlevel.checkpoint()
        assert self.context.name in self.lives.now, "it works before it has started, or after its end"
        assert self.number == number
        if msg.fails:
            raise Crash
        return number


async def ask(ref: Ref[Work], msg: Work, outcomes: list[Any]) -> None:
    try:
        outcomes.append(await ref.ask(msg))
    except (ActorCrashed, ActorStopped) as error:
        outcomes.append(type(error))


STRATEGIES = {
    "one_for_one": (one_for_one, ""),
    "one_for_all": (one_for_all, "abc"),
    "rest_for_one": (rest_for_one, "abc"),
}


@pytest.mark.parametrize("strategy", STRATEGIES)
@explored(schedules=40, unhealthy=True)
async def test_failures_at_once_leave_all_children_running_and_all_asks_answered(system: System, strategy: str) -> None:
    make, together = STRATEGIES[strategy]
    lives = Lives()
    children = [Child(Worker, lives, together, name=name) for name in NAMES]
    supervision = await system.supervise(make(max_restarts=10), *children)
    refs = [supervision.child(name, Worker) for name in NAMES]
    outcomes: list[Any] = []
    async with trio.open_nursery() as nursery:
        for fails in (False, True, False):
            for ref in refs:
                nursery.start_soon(ask, ref, Work(fails and ref is not refs[1]), outcomes)
    assert outcomes.count(ActorCrashed) == 2
    assert len([outcome for outcome in outcomes if isinstance(outcome, int)]) == 7
    await wait_all_tasks_blocked()  # who has answered may be restarted yet, for the sake of another
    numbers = [await ref.ask(Work()) for ref in refs]
    assert sorted(lives.now) == list(NAMES)
    assert numbers == [lives.begun[name] for name in NAMES]
    assert [ref.generation for ref in refs] == numbers


@pytest.mark.parametrize("end", ["stop", "drain", "kill"])
@pytest.mark.parametrize("strategy", STRATEGIES)
@explored(schedules=16, unhealthy=True, unread_failures=True)
async def test_an_end_in_the_middle_of_a_restart_leaves_nothing(system: System, strategy: str, end: str) -> None:
    make, together = STRATEGIES[strategy]
    if end == "drain":
        together = ""  # during a drain a child restarts alone, since later siblings may still need it
    lives = Lives()
    children = [Child(Worker, lives, together, name=name) for name in NAMES]
    supervision = await system.supervise(make(max_restarts=10), *children)
    refs = [supervision.child(name, Worker) for name in NAMES]
    outcomes: list[Any] = []
    async with trio.open_nursery() as nursery:
        for ref in refs:
            nursery.start_soon(ask, ref, Work(ref is refs[1]), outcomes)
            nursery.start_soon(ask, ref, Work(), outcomes)
        await trio.lowlevel.checkpoint()
        await getattr(refs[0], end)()
        await getattr(supervision.ref, end)()
    assert len(outcomes) == 6
    assert lives.now == []
    assert lives.begun == lives.ended
    assert not any(ref.alive for ref in refs)


@explored(schedules=40, unhealthy=True)
async def test_who_waits_for_the_end_has_been_told_of_the_failure(system: System) -> None:
    """Otherwise the failure is among `unseen_failures`, and the system of the kit says so."""
    lives = Lives()
    supervision = await system.supervise(one_for_one(on={Crash: "stop"}), Child(Worker, lives, "", name="a"))
    ref = supervision.child("a", Worker)
    exits: list[Exit] = []

    async def wait() -> None:
        exits.append(await ref.wait_stopped())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait)
        await wait_all_tasks_blocked()
        ref.tell(Work(fails=True))
    assert [exit_.kind for exit_ in exits] == ["failed"]
    assert lives.begun == lives.ended
