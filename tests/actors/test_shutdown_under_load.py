"""A graceful shutdown of a busy component does not report its internal messages as dropped work."""

import logging
from contextlib import suppress
from dataclasses import dataclass
from itertools import count

import pytest
import trio

from actors import ActorError, Request, handles, open_system
from actors.app import App
from actors.entities import Entity
from actors.mq import ChannelWorker, open_channels
from actors.tubes import TubeDisconnected
from tests._scale import scaled

from .app._support import SIMULATED, start
from .tubes.server._servers import serving

pytestmark = pytest.mark.tenure_simulation(seeds=scaled(1, 3), check_replay=False)


@pytest.fixture(autouse=True)
def _nothing_is_reported(caplog):
    logger = logging.getLogger("tenure.actors")  # The records of a simulation do not propagate.
    logger.addHandler(caplog.handler)
    yield
    logger.removeHandler(caplog.handler)
    assert [text for record in caplog.get_records("call") if "accepted work" in (text := record.getMessage())] == []


async def repeat(step, done):
    with suppress(ActorError, TubeDisconnected):
        while True:
            done.append(await step())


@dataclass
class Checkout(Request[None]):
    pass


@pytest.mark.system
async def test_app_with_jobs_entities_and_a_cluster(simulation):
    done, numbers = [], count()

    def shop():
        app = App("shop", store=SIMULATED, token="x" * 16, insecure=True)

        @app.job
        async def ship():
            await trio.sleep(0.2)

        @app.entity
        class Cart(Entity[Checkout, int]):
            @handles(Checkout)
            async def checkout(self, msg):
                await trio.sleep(0.2)
                self.state += 1
                self.enqueue(ship)

        @app.job
        async def browse():
            await app.ref(Cart, f"cart{next(numbers) % 3}").ask(Checkout())
            done.append(None)
            await browse.enqueue()

        async def begin():
            for _ in range(3):
                await browse.enqueue()

        return app, begin

    hosts = [await start(simulation, name, *shop(), address=name) for name in "ab"]
    for host in hosts:
        await trio.sleep(3)
        await host.stop()
    assert len(done) > 20


async def test_channel_client(autojump_clock):
    async def work(_):
        await trio.sleep(0.1)

    done = []
    async with trio.open_nursery() as clients, open_system() as system, open_channels("embedded:", system=system) as kv:
        await system.spawn(ChannelWorker(kv, "jobs", work, concurrency=2, capacity=5))
        async with kv.producer("jobs") as producer, kv.consumer("idle") as consumer:
            clients.start_soon(repeat, lambda: producer.put(b"job"), done)
            clients.start_soon(repeat, consumer.get, done)
            await trio.sleep(1)
            system.drain()
            await trio.sleep_forever()
    assert len(done) > 5


@pytest.mark.parametrize("slots", [1, 4])
@pytest.mark.parametrize("steps", [20, 23])
async def test_tube_server(autojump_clock, slots, steps):
    done = []
    async with trio.open_nursery() as clients:
        async with open_system() as system, serving(system, slots) as served:
            for tube in served.apart(3):
                producer, consumer = await served.connect(), await served.connect()
                await producer.use(tube)
                await consumer.watch(tube)
                clients.start_soon(repeat, lambda producer=producer: producer.put(b"job"), done)
                clients.start_soon(repeat, consumer.reserve, done)
            while len(done) < steps:
                await trio.lowlevel.checkpoint()
            system.drain()
            await trio.sleep_forever()
        clients.cancel_scope.cancel()
    assert system.report.is_healthy()
