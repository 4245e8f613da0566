"""`enqueue` takes exactly the arguments of the job's function, and an app's refs keep their message types."""

from dataclasses import dataclass
from datetime import datetime
from typing import assert_type

from fastapi import FastAPI

from actors import Actor, Request, handles
from actors.app import App, JobInfo, current_job
from actors.entities import Entity

app = App("shop", store="sqlite:shop.db")
api = FastAPI(lifespan=app.lifespan)
api.mount("/admin", app.admin)


@dataclass
class Order:
    item: str


class Clear(Request[int]):
    pass


class Price(Request[float]):
    pass


@app.job(retries=5, timeout=30)
async def send_receipt(order: Order, *, copies: int = 1) -> None:
    assert_type(current_job().scheduled_at, datetime)


@app.job
def resize(width: int) -> bytes:
    return bytes(width)


@app.job(keep_result=60)
async def export(month: str) -> str:
    return month


@app.cron("0 3 * * *", zone="Europe/Berlin")
def nightly_report() -> None:
    pass


@app.entity
class Cart(Entity[Clear, int]):
    @handles(Clear)
    def clear(self, msg: Clear) -> int:
        assert_type(self.enqueue(send_receipt, Order("tea"), copies=2), str)
        self.enqueue(resize.options(delay=5), 100)
        self.enqueue(send_receipt, "tea")  # BAD: another type
        self.enqueue(resize)  # BAD: a missing argument
        return 0


@app.actor
class PriceCache(Actor[Price]):
    @handles(Price)
    def price(self, msg: Price) -> float:
        return 0.0


async def main() -> None:
    async with app.open(store="embedded:", jobs=[send_receipt, "resize"]) as opened:
        assert_type(opened, App)
        assert_type(await send_receipt.enqueue(Order("tea"), copies=2), str)
        assert_type(await send_receipt.options(delay=60, priority=1).enqueue(Order("tea")), str)
        assert_type(resize.enqueue_sync(100), str)
        assert_type(resize(100), bytes)
        assert_type(await app.ref(Cart, "alice").ask(Clear()), int)
        assert_type(await app.ref(PriceCache).ask(Price()), float)
        assert_type(await export.result("id"), str)
        assert_type(export.result_sync("id", timeout=None), str)
        assert_type(await resize.result("id"), bytes)
        assert_type(await export.list("failed"), list[JobInfo])
        assert_type(export.get_sync("id"), JobInfo | None)
        await send_receipt(Order("tea"))
        await nightly_report.enqueue()

        await send_receipt.enqueue("tea")  # BAD: another type
        await send_receipt.enqueue()  # BAD: a missing argument
        send_receipt.delay(Order("tea"))  # BAD: no such method
        await send_receipt.enqueue(Order("tea"), delay=5)  # BAD: an option is not an argument
        await send_receipt.options(delay=5).enqueue(Order("tea"), 2)  # BAD: keyword-only
        await export.list("done")  # BAD: no such state
        resize.enqueue_sync("wide")  # BAD: another type
        await app.ref(Cart, "alice").ask(Price())  # BAD: another actor's message
        await app.ref(PriceCache).ask(Clear())  # BAD: another actor's message
        app.ref(Cart)  # BAD: no key
