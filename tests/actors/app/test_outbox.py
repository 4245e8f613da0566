"""The outbox on the real stores, whose queries differ from those of the simulation."""

from __future__ import annotations

from dataclasses import dataclass

import pytest
import trio

from actors import Request, handles
from actors.app import App
from actors.entities import Entity
from actors.testing import run_simulation
from tests.actors.app._support import SIMULATED, start, until


@dataclass
class Enqueue(Request[None]):
    job: str


async def test_a_full_queue_holds_up_no_other_job_in_a_stored_outbox(url, caplog):
    app, done = App("shop", store=url, jobs="mail"), []

    async def record():
        done.append(True)

    jobs = {"export": app.job(name="export", capacity=1)(record), "mail": app.job(name="mail")(record)}

    @app.entity
    class Account(Entity[Enqueue, int]):
        @handles(Enqueue)
        def add(self, msg):
            self.enqueue(jobs[msg.job])

    async with app.open():
        await jobs["export"].enqueue()
        await app.ref(Account, "ada").ask(Enqueue("export"))
        await until(lambda: "the queue of export is full" in caplog.text)
        await app.ref(Account, "ada").ask(Enqueue("mail"))
        await until(lambda: done)
    assert done == [True]


@pytest.mark.system
@pytest.mark.parametrize("fault", ["stop", "crash", "pause", "partition"])
def test_a_relay_that_waits_for_a_full_queue_repeats_no_job_whose_row_has_expired(fault):
    async def scenario(simulation):
        runs = []

        def build():
            app = App("shop", SIMULATED)

            @app.job(capacity=1, keep_result=1)
            async def export(number: int) -> None:
                runs.append(number)
                await trio.sleep(70)

            @app.entity
            class Account(Entity[Enqueue, int]):
                @handles(Enqueue)
                def add(self, msg):
                    for number in range(5):
                        self.enqueue(export, number)

            return app, lambda: app.ref(Account, "ada").ask(Enqueue("export"))

        relay = await start(simulation, "relay", *build(), jobs="none")
        await trio.sleep(1)
        await start(simulation, "worker", build()[0])  # It has no link, so the outbox stays where it is.
        await trio.sleep(250)
        if fault == "partition":
            simulation.partition(["relay"], ["store"])
        else:
            await relay.stop() if fault == "stop" else getattr(relay, fault)()
        await trio.sleep(300)
        relay.resume() if fault == "pause" else simulation.heal()
        await trio.sleep(20)
        assert runs == [0, 1, 2, 3, 4]

    run_simulation(scenario, seeds=[0], check_replay=False)
