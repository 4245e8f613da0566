"""A singleton moves to a standby if it cannot work on its host, and for no other failure."""

from __future__ import annotations

import pytest
import trio

from actors.app import App

from ._support import SIMULATED, start, until

pytestmark = pytest.mark.tenure_simulation(seeds=1)


class Importer:
    """The singleton of one host. `failing` says whether its "start" or its "task" fails."""

    def __init__(self):
        self.failing, self.ref, self.handled = None, None, []
        self.app = App("imports", store=SIMULATED)
        self.app.actor(self.run, singleton=True, name="importer")

    async def run(self, inbox):
        if self.failing == "start":
            raise OSError("the volume is gone")
        self.ref = inbox.context.ref
        inbox.context.start_soon(self.poll)
        async for text in inbox:
            self.handled.append(int(text))

    async def poll(self):
        while not self.failing:  # noqa: ASYNC110
            await trio.sleep(1)
        raise OSError("the volume is gone")


async def hosts(simulation, *names):
    importers = [Importer() for _ in names]
    for name, importer in zip(names, importers, strict=True):
        await start(simulation, name, importer.app)
        await trio.sleep(1)
    return importers


@pytest.mark.parametrize("place", ["start", "task"])
async def test_singleton_that_keeps_failing_moves_to_a_standby_and_can_return(simulation, place):
    east, west = await hosts(simulation, "east", "west")
    east.failing = place
    await until(lambda: west.ref, 30)
    assert not east.ref.alive
    east.failing, west.failing = None, place
    await until(lambda: east.ref.alive, 30)


async def test_standby_that_starts_later_takes_over(simulation):
    (east,) = await hosts(simulation, "east")
    east.failing = "start"
    await trio.sleep(60)
    (west,) = await hosts(simulation, "west")
    await until(lambda: west.ref, 31)
    assert not east.ref.alive


async def test_bad_requests_do_not_move_a_singleton(simulation):
    east, west = await hosts(simulation, "east", "west")
    for text in ["bad"] * 30 + ["1"]:
        east.ref.tell(text)
    await until(lambda: east.handled, 40)
    assert west.ref is None


async def test_short_outages_do_not_move_a_singleton(simulation):
    east, west = await hosts(simulation, "east", "west")
    for _ in range(2):
        east.failing = "start"
        await trio.sleep(5)
        east.failing = None
        await trio.sleep(40)
    assert west.ref is None


async def test_singleton_without_a_standby_keeps_its_queued_messages_through_an_outage(simulation):
    (east,) = await hosts(simulation, "east")
    east.failing = "start"
    await trio.sleep(2)
    east.ref.tell("1")
    await trio.sleep(60)
    east.failing = None
    await trio.sleep(31)
    assert east.handled == [1]
