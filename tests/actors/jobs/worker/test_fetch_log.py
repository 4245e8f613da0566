"""The debug log that says why a worker does not fetch a job."""

import logging
import time

import pytest
import trio

from actors.app import App
from tests.actors.app._support import SIMULATED, start, until

pytestmark = pytest.mark.tenure_simulation(seeds=1, time_limit=86_400, check_replay=False)


@pytest.fixture
def reasons(caplog):
    """A function that returns the reasons logged for a job so far."""
    caplog.set_level(logging.DEBUG, "tenure.app")
    logger = logging.getLogger("tenure.app")
    logger.addHandler(caplog.handler)  # In a simulation, no record reaches the root logger.

    def of(name):
        prefix = f"Not fetching job {name}: "
        return [line.removeprefix(prefix) for line in caplog.messages if line.startswith(prefix)]

    yield of
    logger.removeHandler(caplog.handler)


def sleeping_job(**options):
    app = App("shop", store=SIMULATED)

    @app.job(**options)
    async def work(seconds: float):
        await trio.sleep(seconds)

    return app, work


async def test_a_backlog_logs_the_concurrency_limit_once(simulation, reasons):
    app, work = sleeping_job(concurrency=2)
    async with app.open(jobs="none"):
        for _ in range(20):
            await work.enqueue(10)
    await start(simulation, "worker", app)
    await trio.sleep(200)
    assert reasons("work").count("the process is running as many calls as concurrency=2 allows.") == 1
    assert reasons("work")[-1].startswith("no call is available")


async def test_a_job_without_a_thread_names_the_thread_limit(simulation, reasons):
    app = App("shop", store=SIMULATED, threads=1)

    @app.job(concurrency=5)
    def block():
        time.sleep(10)

    async with app.open():
        await block.enqueue()
        await block.enqueue()
        await trio.sleep(5)
        assert reasons("block")[-1] == "the process has no free thread, with threads=1."
        await trio.sleep(30)


async def test_polls_of_a_paused_job_add_no_lines(simulation, reasons):
    app, work = sleeping_job()
    async with app.open():
        await work.pause()
        await work.enqueue(1)
        await trio.sleep(5)
        before = reasons("work")
        await trio.sleep(100)
        assert "paused" in before[-1]
        assert reasons("work") == before


async def test_an_outage_is_logged_once_and_so_is_its_end(simulation, reasons):
    app, work = sleeping_job()
    await start(simulation, "worker", app)
    async with app.open(jobs="none"):
        await work.enqueue(5)
    await trio.sleep(1)
    simulation.stop_store()
    await trio.sleep(60)
    assert reasons("work")[-1].startswith("a call to the store has failed")
    simulation.start_store()
    await until(lambda: reasons("work")[-1].startswith("no call is available"), within=60)
    assert sum("has failed" in reason for reason in reasons("work")) == 1


async def test_a_shutdown_is_the_reason_while_the_last_job_finishes(simulation, reasons):
    app, work = sleeping_job(concurrency=1)
    async with app.open():
        await work.enqueue(2)
        await work.enqueue(2)
        await trio.sleep(1)
    assert reasons("work")[-1] == "the process is stopping."


async def test_nothing_is_logged_above_the_debug_level(simulation, reasons, caplog):
    caplog.set_level(logging.INFO, "tenure.app")
    app, work = sleeping_job(concurrency=1)
    async with app.open():
        await work.enqueue(1)
        await trio.sleep(5)
    assert reasons("work") == []
