"""`help()` and an editor's completion show only the interface of `System` and `Ref`."""

from actors import System
from tests.actors._systems import Do, Doer

SYSTEM = """
    cleanup crashes dead_letters deadline drain dump enter find interrupted_errors kill late_replies name node_id now
    opened_at per_key pool random report service spawn stop stopping supervise unseen_failures wait_idle wait_stopped
"""
REF = "alive ask depth drain generation kill name path send stop stream tell wait_stopped"


def shown(value: object) -> list[str]:
    return [name for name in dir(value) if not name.startswith("_")]


async def test_a_system_shows_only_its_interface(actor_system):
    assert shown(actor_system) == shown(System) == SYSTEM.split()
    assert [name for name in SYSTEM.split() if not getattr(System, name).__doc__] == []


async def test_a_ref_shows_only_its_interface(actor_system):
    assert shown(await actor_system.spawn(Doer)) == REF.split()


async def test_an_actor_sees_the_system_that_was_opened(actor_system):
    async def system_of(actor):
        return actor.context.system

    ref = await actor_system.spawn(Doer)
    assert await ref.ask(Do(system_of)) is actor_system
