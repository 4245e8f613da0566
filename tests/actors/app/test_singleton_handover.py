"""A singleton moves to a standby if it cannot work on its host, and for no other failure."""

from __future__ import annotations

import pytest
import trio

from actors.app import App

from ._support import SIMULATED, start, until

pytestmark = pytest.mark.tenure_simulation(seeds=1)


class Importer:
    """The singleton of one host. `failing` says whether its "start", "task", "slow task" or "timer" fails."""

    def __init__(self):
        self.failing, self.ref, self.handled = None, None, []
        self.app = App("imports", store=SIMULATED)
        self.app.actor(self.run, singleton=True, name="importer")

    async def run(self, inbox):
        if self.failing == "start":
            raise OSError("the volume is gone")
        self.ref = inbox.context.ref
        inbox.context.start_soon(self.poll)
        inbox.context.send_every(2, "tick")
        async for text in inbox:
            if text == "tick" and self.failing == "timer":
                raise OSError("the volume is gone")
            if text == "bad task":
                inbox.context.start_soon(trio.sleep, -1)
            elif text != "tick":
                self.handled.append(int(text))

    async def poll(self):
        while self.failing in (None, "timer"):  # noqa: ASYNC110
            await trio.sleep(1)
        await trio.sleep(31 if self.failing == "slow task" else 0)
        raise OSError("the volume is gone")


async def hosts(simulation, *names):
    importers = [Importer() for _ in names]
    for name, importer in zip(names, importers, strict=True):
        await start(simulation, name, importer.app)
        await trio.sleep(1)
    return importers


@pytest.mark.parametrize(
    ("place", "within"),
    [("start", 30), ("task", 30), ("timer", 30), pytest.param("slow task", 200, marks=pytest.mark.system)],
)
async def test_singleton_that_keeps_failing_moves_to_a_standby_and_can_return(simulation, place, within):
    east, west = await hosts(simulation, "east", "west")
    east.failing = place
    await until(lambda: west.ref, within)
    assert not east.ref.alive
    east.failing, west.failing = None, place
    await until(lambda: east.ref.alive, within)


async def test_standby_that_starts_later_takes_over(simulation):
    (east,) = await hosts(simulation, "east")
    east.failing = "start"
    await trio.sleep(60)
    (west,) = await hosts(simulation, "west")
    await until(lambda: west.ref, 31)
    assert not east.ref.alive


@pytest.mark.parametrize("bad", ["bad", "bad task"])
async def test_bad_requests_do_not_move_a_singleton(simulation, bad):
    east, west = await hosts(simulation, "east", "west")
    for text in [bad] * 10 + ["1"]:
        east.ref.tell(text)
        await trio.sleep(3)
    await until(lambda: east.handled, 40)
    assert west.ref is None


@pytest.mark.system
async def test_short_outages_do_not_move_a_singleton(simulation):
    east, west = await hosts(simulation, "east", "west")
    for _ in range(2):
        east.failing = "start"
        await trio.sleep(5)
        east.failing = None
        await trio.sleep(160)
    assert west.ref is None


@pytest.mark.parametrize(("names", "seconds"), [(["east"], 200), (["east", "west"], 60)])
async def test_singleton_keeps_its_queued_messages_through_an_outage(simulation, names, seconds):
    east, *_ = await hosts(simulation, *names)
    east.failing = "start"
    await trio.sleep(2)
    east.ref.tell("1")
    await trio.sleep(seconds)
    east.failing = None
    await trio.sleep(31)
    assert east.handled == [1]
