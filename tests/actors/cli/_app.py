"""An app for the tests of `tenure jobs` and `tenure run`. The tests set its store."""

import sys
from dataclasses import dataclass
from datetime import date, datetime
from uuid import UUID

from actors import DoNotRetry
from actors.app import App, current_job

app = App("shop", store="embedded:")


@dataclass
class Order:
    id: UUID
    day: date
    at: datetime
    scan: bytes
    weight: float


@app.job(retries=0)
async def charge(text: str, order: Order | None = None) -> None:
    raise ValueError(f"declined \ud800 {text}")


@app.job(capacity=2)
async def refund(amount: int) -> None:
    raise DoNotRetry("no such payment")


@app.job
def greet(name: str) -> None:
    sys.stdout.write(f"hello {name}\n")
    sys.stdout.flush()


@app.job
def wait_for_input() -> None:
    print(current_job().id, flush=True)
    print("read", sys.stdin.readline().strip(), flush=True)
