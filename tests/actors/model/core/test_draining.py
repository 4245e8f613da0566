"""Draining despite crashes and abandoned asks."""

import pytest
import trio

from actors import Child, Exit, System, one_for_all
from tests.actors._systems import Crash, Doer, supervised
from tests.actors._trees import (
    Member,
    calls,
    crash,
    raises,
    settled,
    sleeps,
    small_system,
    spawns,
    until_ended,
    virtual,
)

pytestmark = pytest.mark.actor_system(unread_failures=Crash)


async def test_drain_continues_after_an_abandoned_ask(actor_system: System) -> None:
    journal: list[str] = []
    ref = await actor_system.spawn(Member, journal, name="a")
    exits: list[tuple[float, Exit]] = []
    async with trio.open_nursery() as nursery:
        with trio.move_on_after(1):
            async with trio.open_nursery() as askers:
                askers.start_soon(ref.ask, sleeps(100))
                await settled()
                ref.tell(calls(lambda actor: actor.write("handled")))
                nursery.start_soon(until_ended, ref, "drain", exits)
    assert exits == [(1, Exit("drained"))]
    assert journal == ["started a", "handled a", "drained a"]


async def test_a_supervised_actor_that_crashes_while_it_drains_finishes_its_mailbox(actor_system: System) -> None:
    log: list[int] = []
    ref = await supervised(actor_system, Doer, max_restarts=3)
    ref.tell(sleeps(1))
    for n in range(6):
        ref.tell(raises() if n % 2 else calls(lambda _, n=n: log.append(n)))
    await settled()
    assert await ref.drain() == Exit("drained")
    assert log == [0, 2, 4]
    assert ref.generation == 4
    assert actor_system.dead_letters.by_reason == {"crashed": 3}


@pytest.mark.actor_system(unread_failures=(Crash, KeyError))
async def test_crash_during_drain_does_not_restart_siblings(actor_system: System) -> None:
    journal: list[str] = []
    strategy = one_for_all(on={KeyError: "resume"})
    supervision = await actor_system.supervise(strategy, *(Child(Member, journal, name=name) for name in "ab"))
    a, b = (supervision.child(name, Member) for name in "ab")
    a.tell(sleeps(1))
    a.tell(raises())
    await settled()
    assert await a.drain() == Exit("drained")
    await crash(b, KeyError())
    assert (b.alive, b.generation) == (True, 1)  # it is resumed


async def test_stop_overrides_drain_during_a_restart(actor_system: System) -> None:
    journal: list[str] = []
    ref = await supervised(actor_system, Member, journal, 2.0)
    ref.tell(sleeps(1))
    for message in (raises(), calls(lambda actor: actor.write("handled"))):
        ref.tell(message)
    await settled()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(ref.drain)
        await settled(2)
        assert await ref.stop() == Exit("stopped")
    assert journal == ["started child", "restarting child"]


@virtual
async def test_a_drain_that_crashes_too_often_has_failed() -> None:
    async with small_system() as system:
        ref = await supervised(system, Doer, max_restarts=2)
        ref.tell(sleeps(1))
        for _ in range(5):
            ref.tell(raises())
        await settled()
        assert (await ref.drain()).failed
        assert system.dead_letters.by_reason == {"crashed": 3, "stopped": 2}
    assert system.report.totals().failed == 1
    async with small_system() as system:
        ref = await supervised(system, Doer, on={Crash: "stop"})
        ref.tell(sleeps(1))
        ref.tell(raises())
        await settled()
        assert (await ref.drain()).failed
    assert system.report.is_healthy()  # the supervisor handled the failure


@virtual
async def test_a_draining_actor_can_start_its_first_task_and_child() -> None:
    journal: list[str] = []

    async def work() -> None:
        await trio.sleep(0.5)
        journal.append("worked")

    async with small_system() as system:
        ref = await system.spawn(Doer)
        for message in sleeps(1), calls(lambda actor: actor.context.start_soon(work)), sleeps(1):
            ref.tell(message)
        ref.tell(spawns(Member, journal, name="child"))
    assert journal == ["worked", "started child", "drained child"]
    assert system.report.is_healthy()
