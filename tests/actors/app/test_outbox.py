"""The outbox on the real stores, whose queries differ from those of the simulation."""

from __future__ import annotations

from dataclasses import dataclass

from actors import Request, handles
from actors.app import App
from actors.entities import Entity
from tests.actors.app._support import until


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
