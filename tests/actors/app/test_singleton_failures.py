"""A singleton that keeps failing moves to another process, unless that would lose its queued messages."""

import pytest
import trio

from actors.app import App
from actors.metadata_io import MetadataIo
from tests.lifecycle._metadata import Store, target, writer

from ._support import SIMULATED, start

pytestmark = pytest.mark.tenure_simulation(seeds=1)


class Importer:
    """The singleton of one host. `failing` says whether its "start", "task" or "timer" fails."""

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
            if text != "tick":
                self.handled.append(int(text))

    async def poll(self):
        while self.failing in (None, "timer"):  # noqa: ASYNC110
            await trio.sleep(1)
        raise OSError("the volume is gone")


async def hosts(simulation, *names):
    importers = [Importer() for _ in names]
    for name, importer in zip(names, importers, strict=True):
        await start(simulation, name, importer.app)
        await trio.sleep(1)
    return importers


@pytest.mark.parametrize("place", ["start", "task", "timer"])
async def test_singleton_that_keeps_failing_moves_to_a_standby(simulation, place):
    east, west = await hosts(simulation, "east", "west")
    east.failing = place
    await trio.sleep(15)
    west.ref.tell("1")
    await trio.sleep(60)
    assert (east.ref.alive, west.ref.alive, west.handled) == (False, True, [1])


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_singleton_stays_and_keeps_its_queued_messages_through_an_outage(simulation):
    east, west = await hosts(simulation, "east", "west")
    east.failing = "start"
    east.ref.tell("bad")
    east.ref.tell("1")
    await trio.sleep(180)
    east.failing = None
    await trio.sleep(40)
    assert (east.handled, west.ref) == ([1], None)


async def test_singleton_that_regains_its_lock_loads_the_metadata_that_it_has_submitted(simulation):
    app, disk_works, loaded = App("imports", store=SIMULATED), trio.Event(), []

    async def stalled_writes(function, *args):
        if not args:  # Only a read has arguments.
            await disk_works.wait()
        return function(*args)

    metadata = writer(Store(), run_blocking=stalled_writes)

    async def counter(inbox):
        saved = await metadata.load("a", target("a"))
        loaded.append(saved.data if saved else b"")
        metadata.submit_next("a", target("a"), loaded[-1] + b"+")
        async for _ in inbox:
            pass

    app.actor(MetadataIo, metadata)
    app.actor(counter, singleton=True)
    await start(simulation, "east", app)
    await trio.sleep(1)
    simulation.stop_store()
    await trio.sleep(60)
    simulation.start_store()
    await trio.sleep(60)
    disk_works.set()
    await trio.sleep(1)
    assert loaded == [b"", b"+"]
