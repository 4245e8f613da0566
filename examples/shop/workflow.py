"""An order workflow (a saga): reserve, charge and ship, with a timeout and compensation.

The jobs stand in for other services. A crash can repeat a job, so real calls need the order's ID as an idempotency key.
"""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from typing import Literal

import trio

from actors import DoNotRetry, Request, handles
from actors.app import JobEnded
from actors.entities import Entity

from .app import Order, app

PAYMENT_TIMEOUT = float(os.environ.get("SHOP_PAYMENT_TIMEOUT") or 60)


async def call_service(action: str, order: Order) -> str:
    """Return a confirmation. An item such as "fail ship" or "hang charge" makes that step go wrong."""
    await trio.sleep(3600 if order.item == f"hang {action}" else 0.1)
    if order.item == f"fail {action}":
        raise DoNotRetry(f"Cannot {action} order {order.id} (simulated)")
    return f"{action}-{order.id}"


@app.job(keep_result=3600)
async def reserve(order: Order) -> str:
    return await call_service("reserve", order)


@app.job(keep_result=3600, concurrency=100)
async def charge(order: Order) -> str:
    return await call_service("charge", order)


@app.job(keep_result=3600)
async def ship(order: Order) -> str:
    return await call_service("ship", order)


@app.job(keep_result=3600, retries=100)
async def refund(order: Order) -> str:
    return await call_service("refund", order)


@app.job(keep_result=3600, retries=100)
async def release(order: Order) -> str:
    return await call_service("release", order)


JOBS = {job.name: job for job in (reserve, charge, ship, refund, release)}
AFTER_SUCCESS = {"reserve": charge, "charge": ship, "refund": release}
# A step that has failed may still have taken effect, so its own compensation runs too.
AFTER_FAILURE = {"reserve": release, "charge": refund, "ship": refund}


@dataclass
class Progress:
    status: Literal["new", "running", "compensating", "shipped", "compensated"] = "new"
    order: Order | None = None
    job_id: str = ""
    """The job that the workflow waits for."""
    steps: list[tuple[str, str, str]] = field(default_factory=list[tuple[str, str, str]])
    """The name, the state, and the result or error of each job that has ended."""


@dataclass
class Begin(Request[Progress]):
    order: Order


@dataclass
class GetProgress(Request[Progress]): ...


@dataclass
class PaymentTimedOut: ...


@app.entity
class Purchase(Entity[Begin | GetProgress | JobEnded | PaymentTimedOut, Progress]):
    """The workflow of one order, by its ID."""

    @handles(Begin)
    def begin(self, msg: Begin) -> Progress:
        if self.state.status == "new":
            self.state = Progress("running", msg.order, self.enqueue(reserve, msg.order))
        return self.state

    @handles(JobEnded)
    def advance(self, msg: JobEnded) -> None:
        state, has_succeeded = self.state, msg.state == "succeeded"
        state.steps.append((msg.name, msg.state, msg.result(JOBS[msg.name]) if has_succeeded else msg.error or ""))
        if msg.id != state.job_id or state.order is None:  # An operator has retried an earlier step.
            return
        self.cancel_reminder("payment")
        if not has_succeeded:
            state.status = "compensating"
        if following := (AFTER_SUCCESS if has_succeeded else AFTER_FAILURE).get(msg.name):
            state.job_id = self.enqueue(following, state.order)
            if following is charge:  # It repeats, because `cancel` does not find a job that is still in the outbox.
                self.remind("payment", PaymentTimedOut(), after=PAYMENT_TIMEOUT, every=5)
        elif has_succeeded:  # A compensation that has failed waits until an operator retries it.
            state.status = "shipped" if msg.name == ship.name else "compensated"

    @handles(PaymentTimedOut)
    async def time_out(self, msg: PaymentTimedOut) -> None:
        await charge.cancel(self.state.job_id)  # Its JobEnded says whether that was in time.

    @handles(GetProgress)
    def progress(self, msg: GetProgress) -> Progress:
        return self.state
