"""Jobs that come back to a worker, after a takeover, a shutdown or crashes."""

import time

import pytest
import trio

from actors.app import App, current_job

from ._support import SIMULATED, failed_jobs, start, until

pytestmark = pytest.mark.tenure_simulation(seeds=1, time_limit=86_400, check_replay=False)


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_the_late_failure_of_a_thread_uses_only_one_attempt(simulation):
    app, attempts = App("shop", store=SIMULATED), []

    @app.job(retries=2)
    def work():
        attempts.append(current_job().attempt)
        if len(attempts) == 1:
            time.sleep(60)
            raise ValueError("late")
        time.sleep(1000 if len(attempts) == 2 else 0)

    await start(simulation, "east", app, work.enqueue)
    await until(lambda: attempts)
    simulation.partition(["east"], ["store"])
    west = await start(simulation, "west", app)
    await until(lambda: len(attempts) == 2, within=30)
    simulation.heal()
    await trio.sleep(60)
    west.crash()
    await trio.sleep(100)
    assert (attempts, await failed_jobs(SIMULATED, "work")) == ([1, 1, 2], ())


async def test_an_app_that_opens_again_waits_for_the_thread_that_it_has_abandoned(simulation):
    app, starts = App("shop", store=SIMULATED, shutdown_within=5), []

    @app.job
    def work() -> None:
        starts.append("work")
        time.sleep(60)

    async with app.open():
        id = await work.enqueue()
        await until(lambda: starts)
    async with app.open():
        await work.result(id, timeout=100)
    assert starts == ["work"]


async def test_a_job_that_kills_its_processes_has_failed_before_a_hook_sees_that(simulation):
    app, starts, seen = App("shop", store=SIMULATED), [], []

    @app.job(retries=0)
    async def work():
        starts.append("work")
        await trio.sleep_forever()

    @app.around_attempt
    def report(job):
        try:
            yield
        except RuntimeError:
            seen.append(work.get_sync(job.id).state)
            raise

    async with app.open(jobs="none"):
        await work.enqueue()
    host = await start(simulation, "worker", app)
    for count in (1, 2, 3):
        await until(lambda count=count: len(starts) == count, within=100)
        host.crash()
        await host.restart()
    await until(lambda: seen, within=100)
    assert seen == ["failed"]


async def test_a_tick_that_shutdowns_keep_cutting_off_stays_before_the_later_ones(simulation):
    app, starts = App("shop", store=SIMULATED, shutdown_within=5), []

    @app.cron("*/5 * * * * *")
    async def report():
        starts.append(current_job().id)
        await trio.sleep_forever()

    for number in range(3):
        host = await start(simulation, f"host{number}", app)
        await trio.sleep(20)
        await host.stop()
    assert starts == [starts[0]] * 3
