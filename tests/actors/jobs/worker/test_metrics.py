"""A process's jobs in the `tenure_channels_*` metrics, which are the same for the job table and for channels."""

from contextlib import asynccontextmanager, nullcontext

import pytest
import trio

from actors._queue_metrics import QueueMetrics
from actors.app import App, Retry
from lifecycle._metrics._discovery import observer_variable
from tests._prometheus import numbers_of
from tests.actors.app._support import SIMULATED


@asynccontextmanager
async def measured(app):
    components = {}
    observer_variable().set(lambda kind, component: nullcontext(components.setdefault(kind, component)))
    async with app.open():
        yield QueueMetrics(components["channels"])


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.tenure_simulation(seeds=1)
@pytest.mark.parametrize("store", [SIMULATED, "etcd://store:2379"])
async def test_outcomes_and_backlog(simulation, store):
    app = App("shop", store=store)

    @app.job(retries=1, concurrency=2)
    async def work(outcome: str):
        await trio.sleep(1000 if outcome == "slow" else 0)
        if outcome == "failure":
            raise ValueError

    async with measured(app) as metrics:
        for outcome in "success", "success", "success", "failure":
            await work.enqueue(outcome)
        await trio.sleep(20)
        for _ in range(5):
            await work.enqueue("slow")
        await trio.sleep(20)
        numbers = numbers_of(metrics.render()[1], "tenure_channels_")
    events = {event: numbers["messages_total", "work", event] for event in ("put", "done", "failed", "dead")}
    assert events == {"put": 9, "done": 3, "failed": 2, "dead": 1}
    assert numbers["backlog", "work", "client"] == 5
    assert numbers["in_hand", "work", "client"] == 2
    assert numbers["oldest_seconds", "work", "client"] == pytest.approx(20, abs=6)
    assert numbers["members", "work", "consumer", "client"] == 1


@pytest.mark.tenure_simulation(seeds=1)
@pytest.mark.parametrize("store", [SIMULATED, "etcd://store:2379"])
async def test_a_retry_counts_as_a_failure_and_a_snooze_does_not(simulation, store):
    app, requests = App("shop", store=store), [Retry(1), Retry(1, counts=False), Retry(1, counts=False)]

    @app.job
    async def work():
        if requests:
            raise requests.pop()

    async with measured(app) as metrics:
        await work.enqueue()
        await trio.sleep(20)
        numbers = numbers_of(metrics.render()[1], "tenure_channels_")
    assert [numbers["messages_total", "work", event] for event in ("done", "failed", "dead")] == [1, 1, 0]
