"""The stored forms of a job, of a job in the outbox and of a schedule's progress, in `tests/formats/app-1`.

The file was written in 2020 by the app below. It has a failed job, a waiting one, one that the outbox holds because
the queue is full, and a schedule.
"""

import shutil
from dataclasses import dataclass
from datetime import UTC, datetime

import trio

from actors import DoNotRetry, handles
from actors.app import App, current_job
from actors.entities import Entity
from actors.mq import open_channels
from tools.conformance import ROOT

from ._support import Order, until


@dataclass
class Checkout:
    pass


def shop(url, runs, capacity):
    app = App("shop", store=url)

    @app.job(capacity=capacity)
    async def ship(order: Order, *, express: bool = False):
        if capacity == 1:
            raise DoNotRetry("out of stock")
        runs.append((order, express, current_job()))

    @app.cron("0 0 1 1 *")
    async def report():
        runs.append((None, None, current_job()))

    @app.entity
    class Cart(Entity[Checkout, int]):
        @handles(Checkout)
        def checkout(self, msg):
            self.enqueue(ship.options(delay=5, priority=3), Order("outbox"))

    return app, ship, Cart


def locking_shop(url, runs, capacity):
    """The app of `tests/formats/app-2`. A job that waits fills the queue, and the outbox has two with a lock key."""
    app = App("shop", store=url)

    @app.job(capacity=capacity)
    async def ship(order: Order):
        runs.append(f"{order.item} began")
        await trio.sleep(0.2 if order.item == "first" else 0)
        runs.append(f"{order.item} ended")

    @app.entity
    class Cart(Entity[Checkout, int]):
        @handles(Checkout)
        def checkout(self, msg):
            for item in ("first", "second"):
                self.enqueue(ship.options(lock="cart:7"), Order(item))

    return app, ship, Cart


async def test_version_2_of_an_outbox_job_keeps_its_lock_key(tmp_path):
    url, runs = f"sqlite:{shutil.copy(ROOT / 'tests/formats/app-2/shop.db', tmp_path)}", []
    async with locking_shop(url, runs, 10)[0].open():
        await until(lambda: len(runs) == 6)
    assert [each for each in runs if "waiting" not in each] == [
        "first began", "first ended", "second began", "second ended",
    ]  # fmt: skip


async def test_version_1_opens_whole(tmp_path):
    url, runs = f"sqlite:{shutil.copy(ROOT / 'tests/formats/app-1/shop.db', tmp_path)}", []
    async with shop(url, runs, 10)[0].open(), open_channels(url, cluster="shop") as kv:
        await until(lambda: len(runs) == 3)
        assert await kv.redrive("ship") == 1
        await until(lambda: len(runs) == 4)
    jobs = {
        order.item: (order.quantity, express, job.id, job.scheduled_at.year) for order, express, job in runs if order
    }
    assert jobs == {
        "failed": (1, False, "f14958ddfc3d706bda5187fa", 2020),
        "waiting": (2, True, "011026bdbf5325424007ef23", 2020),
        "outbox": (1, False, "b46acb848d8e3b32de20fa99", 2020),
    }
    (tick,) = [job for order, _, job in runs if order is None]
    assert tick.scheduled_at == datetime(datetime.now(UTC).year, 1, 1, tzinfo=UTC)
