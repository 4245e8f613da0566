"""Enqueue or run one job, with the code of any release: `_versions.py URL enqueue|run`."""

import enum
import sys
from dataclasses import dataclass
from decimal import Decimal

import trio
from pydantic import BaseModel, SecretStr

from actors.app import App
from transport.wire import register_type

register_type(SecretStr, str, unstructure=SecretStr.get_secret_value)
app = App("shop", sys.argv[1])
done = trio.Event()


class Plan(enum.StrEnum):
    PRO = "pro"


class Order(BaseModel):
    price: float | Decimal
    plan: Plan | str
    extra: dict


@dataclass
class Login:
    user: str
    password: SecretStr


@app.job(retries=0)
async def place(order: Order, login: Login, key: SecretStr) -> None:
    print(repr(order), login.password.get_secret_value(), key.get_secret_value())
    done.set()


async def run() -> None:
    async with app.open():
        await done.wait()


if sys.argv[2] == "run":
    trio.run(run)
else:
    order = Order(price=Decimal("10.50"), plan=Plan.PRO, extra={"a": [1]})
    place.enqueue_sync(order, Login("ada", SecretStr("one")), SecretStr("two"))
