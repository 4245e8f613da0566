"""An order workflow (a saga): reserve, charge and ship, with a timeout and compensation.

The jobs stand in for other services. A crash can repeat a job, so real calls need the order's ID as an idempotency key.
"""

import os
from dataclasses import dataclass, field
from typing import Literal

import trio

from actors import Call, DoNotRetry, handles, method
from actors.app import JobEnded, current_job
from actors.entities import Entity

from .app import Order, app

PAYMENT_TIMEOUT = float(os.environ.get("SHOP_PAYMENT_TIMEOUT") or 60)
CHECK_INTERVAL = float(os.environ.get("SHOP_CHECK_INTERVAL") or 60)


async def call_service(action: str, order: Order) -> str:
    """Return a confirmation. An item such as "fail ship" or "hang charge" makes that step go wrong."""
    progress = await app.ref(Purchase, str(order.id)).ask(Purchase.progress())
    if progress.job_id != current_job().id:  # An operator has retried a step that the workflow has given up on.
        return "skipped"
    await trio.sleep(3600 if order.item == f"hang {action}" else 0.1)
    if order.item == f"fail {action}":
        print(f"Simulating a failure to {action} order {order.id}: expect a traceback", flush=True)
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


@app.entity
class Purchase(Entity[Call["Purchase"] | JobEnded, Progress]):
    """The workflow of one order, by its ID. As in `Cart`, `stored_name` keeps existing reminders valid."""

    @method
    def begin(self, order: Order) -> Progress:
        if self.state.status == "new":
            self.state = Progress("running", order, self.enqueue(reserve, order))
        return self.state

    @handles(JobEnded)
    async def advance(self, msg: JobEnded) -> None:
        state, job, has_succeeded = self.state, JOBS[msg.name], msg.state == "succeeded"
        if msg.id != state.job_id or state.order is None:  # An operator has retried an earlier step.
            return
        if msg.state == "failed" and (found := await job.get(msg.id)) and found.state != "failed":
            return  # An operator has just retried this step, so it will end again.
        state.steps.append((msg.name, msg.state, msg.result(job) if has_succeeded else msg.error or ""))
        self.cancel_reminder("payment")
        self.cancel_reminder("compensation")
        if not has_succeeded:
            state.status = "compensating"
        if following := (AFTER_SUCCESS if has_succeeded else AFTER_FAILURE).get(msg.name):
            state.job_id = self.enqueue(following, state.order)
            if following is charge:
                self.remind("payment", Purchase.time_out(), after=PAYMENT_TIMEOUT)
        elif has_succeeded:
            state.status = "shipped" if msg.name == ship.name else "compensated"
        else:
            check = Purchase.check_compensation(msg.name)
            self.remind("compensation", check, after=CHECK_INTERVAL, every=CHECK_INTERVAL)

    @method(stored_name="PaymentTimedOut")
    async def time_out(self) -> None:
        await charge.cancel(self.state.job_id)  # Its JobEnded says whether that was in time.

    @method(stored_name="CheckCompensation")
    async def check_compensation(self, name: str) -> None:
        """Enqueue a compensation again if an operator has cancelled or discarded it. A failed one awaits a retry."""
        job, order = JOBS[name], self.state.order
        found = await job.get(self.state.job_id)
        if order is not None and (found is None or found.state == "cancelled"):
            self.state.job_id = self.enqueue(job, order)
            self.cancel_reminder("compensation")

    @method
    def progress(self) -> Progress:
        return self.state
