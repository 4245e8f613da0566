"""Attempts that hang: past their timeout, and through restarts."""

import time

import pytest
import trio

from actors.app import App, current_job
from tests.actors.app._support import SIMULATED, failed_jobs, start, until

pytestmark = pytest.mark.tenure_simulation(seeds=1, time_limit=86_400)

STORES = pytest.mark.parametrize("store", [SIMULATED, "etcd://store:2379"], ids=["table", "channels"])


def hanging(store, starts, **options):
    app = App("shop", store=store, shutdown_within=5)

    @app.job(concurrency=2, **options)
    def call(host: str):
        starts.append(host)
        if host == "silent":
            time.sleep(50_000)

    return app, call


def watch(app):
    """Return the list of the final failures that a hook sees."""
    seen = []

    @app.around_attempt
    def report(job):
        try:
            yield
        except Exception as error:
            seen.extend([f"{type(error).__name__}: {error}"] if job.is_last else [])
            raise

    return seen


async def run_for(simulation, app, seconds, name):
    host = await start(simulation, name, app)
    await trio.sleep(seconds)
    await host.stop()


async def test_overdue_threads_hold_up_no_other_job_and_their_results_count(simulation):
    app, runs = App("shop", store=SIMULATED, threads=2), []

    @app.job(timeout=5)
    def slow():
        time.sleep(100)
        runs.append("slow")

    @app.job
    def other():
        runs.append("start")
        time.sleep(1)
        runs.append("end")

    async with app.open():
        await app.enqueue_many([slow.prepare()] * 2)
        await trio.sleep(1)
        await other.enqueue()
        await trio.sleep(3)
        assert runs == []
        await trio.sleep(10)
        assert runs == ["start", "end"]
        await trio.sleep(200)
        assert runs[2:] == ["slow", "slow"]
        runs.clear()
        await app.enqueue_many([other.prepare()] * 3)
        await until(lambda: len(runs) == 6)
        assert runs[:3] == ["start", "start", "end"]
    assert await failed_jobs(SIMULATED, "slow") == ()


@STORES
@pytest.mark.parametrize("cause", ["timeout", "shutdown"])
async def test_a_thread_learns_that_it_should_end(simulation, store, cause):
    app, seen = App("shop", store=store, shutdown_within=10), []

    @app.job(timeout=10 if cause == "timeout" else None)
    def work():
        for second in range(100):
            if current_job().is_cancelled:
                seen.append(second)
                return
            time.sleep(1)

    async with app.open():
        await work.enqueue()
        await trio.sleep(30 if cause == "timeout" else 2)
    await until(lambda: seen)
    assert 8 <= seen[0] <= 13


@STORES
async def test_overdue_threads_do_not_block_their_queue_after_a_restart(simulation, store):
    app, call = hanging(store, starts := [], timeout=1, retries=0)
    seen = watch(app)
    async with app.open(jobs="none"):
        for host in ("silent", "silent", "healthy"):
            await call.enqueue(host)
    await run_for(simulation, app, 30, "first")
    assert starts == ["silent", "silent"]
    await run_for(simulation, app, 30, "second")
    assert "healthy" in starts[2:4]
    assert len(seen) == len(await failed_jobs(store, "call")) == (0 if store == SIMULATED else 2)


async def test_the_third_shutdown_fails_a_job_whose_thread_is_overdue(simulation):
    app, call = hanging(SIMULATED, starts := [], timeout=1)
    seen = watch(app)
    async with app.open(jobs="none"):
        await app.enqueue_many([call.prepare("silent")] * 2)
    for number in range(4):
        await run_for(simulation, app, 30, f"host{number}")
    assert starts == ["silent"] * 6
    error = "TimeoutError: call had exceeded timeout=1 s, and was still running at shutdown"
    assert [job.fate.error for job in await failed_jobs(SIMULATED, "call")] == [error] * 2
    assert seen == [error] * 2


async def test_a_thread_keeps_its_lock_key_until_its_process_has_exited(simulation):
    app, call = hanging(SIMULATED, starts := [])
    east = await start(simulation, "east", app, lambda: call.options(lock="a").enqueue("silent"))
    await until(lambda: starts)
    await start(simulation, "west", app)
    await east.stop()
    await trio.sleep(0.8)
    assert starts == ["silent"]
    await until(lambda: len(starts) == 2, 10)


@pytest.mark.parametrize(("case", "successor"), [("limited", "silent"), ("cancelled", "healthy")])
async def test_a_limited_or_cancelled_thread_has_no_successor_until_its_process_has_exited(simulation, case, successor):
    app, call = hanging(SIMULATED, starts := [], global_concurrency=1 if case == "limited" else None)

    async def enqueue():
        id = await call.options(lock="a" if case == "cancelled" else None).enqueue("silent")
        await until(lambda: starts)
        if case == "cancelled":
            await call.options(lock="a").enqueue("healthy")
            await call.cancel(id)

    east = await start(simulation, "east", app, enqueue)
    await until(lambda: starts)
    await start(simulation, "west", app)
    await trio.sleep(3)
    await east.stop()
    await trio.sleep(0.8)
    assert starts == ["silent"]
    await until(lambda: len(starts) == 2, 40)
    await trio.sleep(60)
    assert starts == ["silent", successor]


async def test_a_job_that_shutdowns_keep_cutting_off_goes_behind_the_others_and_never_fails(simulation):
    app, call = hanging(SIMULATED, starts := [], retries=0)
    async with app.open(jobs="none"):
        await app.enqueue_many(map(call.prepare, ("silent", "silent", "healthy")))
    for number in range(5):
        await run_for(simulation, app, 30, f"host{number}")
    assert starts.index("healthy") in (4, 5)  # The third host starts two jobs at once.
    assert sorted(starts) == ["healthy"] + ["silent"] * 10
    assert await failed_jobs(SIMULATED, "call") == ()
