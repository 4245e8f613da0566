"""At a signal, the jobs and actors of an app finish their work, and can still use each other and its entities."""

import pytest

from ._signals import output_after, service

pytestmark = pytest.mark.system

APP = """
import asyncio, os, time
from actors import aio
from actors.app import App
from actors.entities import Entity

app = App("shop", "sqlite:shop.db")

class Archive(Entity[Call["Archive"], list[int]]):
    @method
    def add(self, rows: list[int]) -> list[int]:
        self.state += rows
        return self.state

class Tally(Writer):
    async def started(self):
        self.context.start_soon(self.announce_the_signal)

    async def announce_the_signal(self):
        await outlast_the_signal(self.context.system)
        open("signaled", "w").close()

    async def stopping(self, reason):
        say("archived", *await app.ref(Archive, "all").ask(Archive.add(sorted(self.rows))))

app.entity(Archive)
app.actor(Tally)

def wait_for_the_signal():
    os.write(1, b"running\\n")
    while not os.path.exists("signaled"):
        time.sleep(0.02)

@app.job(retries=0)
async def on_trio(row: int) -> None:
    await trio.to_thread.run_sync(wait_for_the_signal)
    await app.ref(Tally).ask(Tally.add(row))

@app.job(retries=0, loop="asyncio")
async def on_asyncio(row: int) -> None:
    await asyncio.to_thread(wait_for_the_signal)
    await aio.ask(app.ref(Tally), Tally.add(row))

@app.job(retries=0)
def in_thread(row: int) -> None:
    wait_for_the_signal()
    app.ref(Tally).ask_sync(Tally.add(row), timeout=30)

JOBS = on_trio, on_asyncio, in_thread
"""
ENQUEUE = "for row, job in enumerate(JOBS): job.enqueue_sync(row)"
LIST = "say(*(each.state for job in JOBS for each in job.list_sync() if each.state != 'succeeded'))"


def test_each_kind_of_job_reaches_an_actor_whose_hook_reaches_an_entity(tmp_path):
    with service(tmp_path, APP, ending=ENQUEUE) as process:
        assert process.finish()[0] == 0
    with service(tmp_path, APP, ending="", command=["-m", "actors.cli", "run", "service:app"]) as process:
        for _ in range(3):
            process.expect("running")
        assert output_after(process) == ["archived 0 1 2"]
    with service(tmp_path, APP, ending=LIST) as process:
        assert process.finish()[:2] == (0, "\n")


SINGLETON = """
from actors.app import App

app = App("shop", "sqlite:shop.db")

class Feed(Actor[Call["Feed"]]):
    async def started(self):
        self.context.ref.tell(Feed.read())

    @method
    async def read(self) -> None:
        say("reading")
        await outlast_the_signal(self.context.system)
        await app.ref(Writer).send(Writer.add(0))

    async def stopping(self, reason):
        await app.ref(Writer).send(Writer.add(1))

app.actor(Writer)
app.actor(Feed, singleton=True)
"""


def test_handler_and_hook_of_a_singleton_reach_an_actor(tmp_path):
    with service(tmp_path, SINGLETON, ending="", command=["-m", "actors.cli", "run", "service:app"]) as process:
        process.expect("reading")
        assert output_after(process) == ["saved 0 1"]
