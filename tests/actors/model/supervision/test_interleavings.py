"""Supervision invariants under many interleavings of failures, asks and stops."""

from typing import Any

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
    Ref,
    Request,
    System,
    handles,
    one_for_all,
    one_for_one,
    rest_for_one,
)
from actors.testing import explored
from tests._scale import scaled
from tests.actors._systems import Crash

NAMES = "abc"


@attrs.frozen
class Work(Request[int]):
    """A request that returns the incarnation number after a checkpoint, or crashes the actor."""

    fails: bool = False


@attrs.define
class IncarnationLog:
    """The running actors, and the number of starts and stop hooks of each."""

    now: list[str] = attrs.field(factory=list[str])
    begun: dict[str, int] = attrs.field(factory=lambda: dict.fromkeys(NAMES, 0))
    ended: dict[str, int] = attrs.field(factory=lambda: dict.fromkeys(NAMES, 0))


class Worker(Actor[Work]):
    """An actor that checks at each start which of its siblings are running."""

    def __init__(self, lives: IncarnationLog, together: str) -> None:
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
            assert not [other for other in after if other in self.together or other == name], "started out of order"
        else:
            assert name not in after, "two incarnations are running"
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
        assert self.context.name in self.lives.now, "handled a message before starting or after stopping"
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
@explored(schedules=scaled(8, 40), unhealthy=True)
async def test_concurrent_failures_leave_children_running_and_asks_answered(system: System, strategy: str) -> None:
    make, together = STRATEGIES[strategy]
    lives = IncarnationLog()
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
    await wait_all_tasks_blocked()  # a child that replied may still restart with a sibling
    numbers = [await ref.ask(Work()) for ref in refs]
    assert sorted(lives.now) == list(NAMES)
    assert numbers == [lives.begun[name] for name in NAMES]
    assert [ref.generation for ref in refs] == numbers


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize("end", ["stop", "drain", "kill"])
@pytest.mark.parametrize("strategy", STRATEGIES)
@explored(schedules=scaled(8, 16), unhealthy=True)
async def test_stop_during_restart_leaks_nothing(system: System, strategy: str, end: str) -> None:
    make, together = STRATEGIES[strategy]
    if end == "drain":
        together = ""  # during a drain a child restarts alone, since later siblings may still need it
    lives = IncarnationLog()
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


@explored(schedules=scaled(8, 40), unhealthy=True)
async def test_wait_stopped_observes_the_failure(system: System) -> None:
    """Otherwise the test system would raise."""
    lives = IncarnationLog()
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
