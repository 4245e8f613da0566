"""An app whose workflows all get stuck, each in the state that its key names, until the file `open` exists.

The tests copy it to `shop.py`. A workflow runs some first jobs, and then `finish`. Each job that succeeds adds a line
to the file `effects`. With SHOP_CHANGED, it is the next release, whose stored data has changed as the manual allows.
"""

import json
import os
import time
from dataclasses import dataclass, field
from pathlib import Path

import trio

from actors import Backoff, DoNotRetry, Request, handles
from actors.app import App, JobEnded, current_job
from actors.entities import Entity, EntitySettings

DELAY = 8.0
IS_CHANGED = "SHOP_CHANGED" in os.environ
settings = EntitySettings(partitions=int(os.environ.get("SHOP_PARTITIONS", 64)), max_attempts=2, timeout=600)
app = App("shop", "sqlite:shop.db", entity_settings=settings)


def is_open():
    return Path("open").exists()


def reach(key):
    Path(f"reached-{key}").touch()


async def wait_until_open(key):
    reach(key)
    while not is_open():  # noqa: ASYNC110 (another process creates the file)
        await trio.sleep(0.1)


def record(key, step):
    with open("effects", "a") as effects:
        print(json.dumps([key, step, time.time() - current_job().scheduled_at.timestamp()]), file=effects)


async def perform(key, step):
    if key in ("failed", "retrying") and not is_open():
        reach(key)
        raise (DoNotRetry if key == "failed" else ConnectionError)(key)
    if key == "cancelled":
        await wait_until_open(key)
        await trio.sleep_forever()
    if key not in ("undelivered", "dead-letter", "result"):
        await wait_until_open(key)
    record(key, step)
    return f"{key} {step}"


job = app.job(name="work", keep_result=3600, retries=10_000, backoff=Backoff(1.0, max=1.0), concurrency=100)
if IS_CHANGED:

    @job
    async def renamed(key: str, step: int, note: str = "") -> str:
        return await perform(key, step)

    work = renamed
else:

    @job
    async def work(key: str, step: int) -> str:
        return await perform(key, step)


@app.job(capacity=2, concurrency=1)
async def narrow(key: str, step: int) -> None:
    await perform(key, step)


@app.job(retries=0)
async def finish(key: str, first_id: str) -> None:
    await wait_until_open(key)
    if key == "result":
        assert await work.result(first_id, timeout=10) == "result 0"
    record(key, "finish")


@dataclass
class Begin(Request[None]):
    pass


@dataclass
class Wake:
    pass


@dataclass
class Progress:
    begins: int = 0
    ids: list[str] = field(default_factory=list[str])
    pending: int = 0
    ends: list[str] = field(default_factory=list[str])


@dataclass
class GetProgress(Request[Progress]):
    pass


class Order(Entity[Begin | Wake | GetProgress | JobEnded, Progress]):
    @handles(Begin)
    async def begin(self, msg: Begin) -> None:
        self.state.begins += 1
        if self.key == "request":
            await wait_until_open(self.key)
        if self.key == "reminder":
            self.remind("wake", Wake(), after=DELAY)
        else:
            self.start()

    @handles(Wake)
    def wake(self, msg: Wake) -> None:
        self.start()

    def start(self) -> None:
        jobs = {"waiting": [narrow] * 5, "locked": [work.options(lock="l")] * 4, "delayed": [work.options(delay=DELAY)]}
        for step, each in enumerate(jobs.get(self.key, [work])):
            self.state.ids.append(self.enqueue(each, self.key, step))
            self.state.pending += 1

    @handles(JobEnded)
    async def ended(self, msg: JobEnded) -> None:
        if self.key == "undelivered":
            await wait_until_open(self.key)
        if self.key == "dead-letter" and not is_open():
            raise ConnectionError(self.key)
        if msg.name == work.name and msg.state == "succeeded":
            assert msg.result(work) == f"{self.key} {self.state.ids.index(msg.id)}"
        self.state.ends.append(msg.state)
        if msg.name != finish.name and msg.state != "failed":
            self.state.pending -= 1
            if not self.state.pending:
                self.enqueue(finish, self.key, self.state.ids[0])

    @handles(GetProgress)
    def progress(self, msg: GetProgress) -> Progress:
        return self.state


class Purchase(Order):
    stored_name = "Order"
    version = 2
    upgrades = {1: dict}  # noqa: RUF012


Workflow = app.entity(Purchase if IS_CHANGED else Order)
