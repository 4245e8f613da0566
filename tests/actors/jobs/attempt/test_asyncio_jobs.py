"""Jobs with `loop="asyncio"` that misbehave, with that loop in a thread and as the host of Trio."""

import asyncio
import time

import pytest
import trio

from actors import aio
from actors.app import App
from tests.actors.app._support import failed_jobs, until


@pytest.fixture(params=["thread", "host"])
def run(request):
    """Run a Trio function, with or without an asyncio host."""

    async def hosted(function):
        await aio.call(function())

    return trio.run if request.param == "thread" else lambda function: asyncio.run(hosted(function))


@pytest.fixture
def app(tmp_path):
    return App("shop", store=f"sqlite:{tmp_path}/app.db", loop="asyncio")


async def errors_of(app, job):
    with trio.fail_after(60):
        while not (found := await failed_jobs(app._route.configured_url(), job)):  # noqa: ASYNC110
            await trio.sleep(0.05)
    return [each.fate.error for each in found]


@pytest.mark.actor_system(unread_failures=TimeoutError)
def test_a_job_that_blocks_the_loop_is_named_and_makes_no_other_time_out(run, app, caplog):
    steps = []

    @app.job(timeout=1, retries=0)
    async def quick():
        steps.append("waiting")
        while "blocked" not in steps:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        await asyncio.sleep(0.05)
        steps.append("done")

    @app.job(timeout=1, retries=0)
    async def blocking():
        while "waiting" not in steps:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        time.sleep(1.3)  # noqa: ASYNC251
        steps.append("blocked")
        await asyncio.sleep(60)

    async def main():
        async with app.open():
            await app.enqueue_many([blocking.prepare(), quick.prepare()])
            assert await errors_of(app, "blocking") == ["TimeoutError: blocking did not finish within timeout=1 s"]
            await until(lambda: "done" in steps, 10)

    run(main)
    assert "handler blocking blocked the asyncio event loop for 1." in caplog.text
    assert "handler quick" not in caplog.text


@pytest.mark.actor_system(unread_failures=RuntimeError)
def test_a_cancellation_that_a_job_has_caused_itself_fails_only_that_job(run, app):
    @app.job(retries=0)
    async def work():
        (task := asyncio.create_task(asyncio.sleep(60))).cancel()
        await task

    async def main():
        async with app.open():
            await work.enqueue()
            (error,) = await errors_of(app, "work")
        assert error.startswith("RuntimeError: Job work raised CancelledError, although ")

    run(main)
