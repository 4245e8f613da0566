"""Second signals and dead workers on each engine. The real apps of `routes` would keep these from replaying."""

import time

import pytest
import trio

from actors import Backoff
from actors.app import App, current_job

from ._support import SIMULATED, failed_jobs, start, until


@pytest.mark.tenure_simulation(seeds=2, time_limit=86_400)
@pytest.mark.parametrize("url", [SIMULATED, "etcd://store:2379"], ids=["table", "channels"])
@pytest.mark.parametrize("kind", ["def", "async"])
async def test_a_second_signal_is_no_crash(simulation, url, kind):
    """Three crashes would fail the job."""
    app, starts = App("shop", url), []

    def in_thread():
        starts.append(current_job().attempt)
        time.sleep(50_000)

    async def on_trio():
        starts.append(current_job().attempt)
        await trio.sleep_forever()

    job = app.job(name="work", retries=0)(in_thread if kind == "def" else on_trio)
    async with app.open(jobs="none"):
        await job.enqueue()
    for number in range(1, 6):
        host = await start(simulation, f"host{number}", app)
        await until(lambda number=number: len(starts) == number, 5)
        for _ in range(2):
            with trio.move_on_after(1):
                await host.stop()
    assert starts == [1] * 5


@pytest.mark.tenure_simulation(seeds=1, time_limit=86_400)
@pytest.mark.parametrize("url", [SIMULATED, "etcd://store:2379"], ids=["table", "channels"])
@pytest.mark.parametrize("is_deadly", [False, True], ids=["harmless hook", "deadly hook"])
@pytest.mark.system
async def test_the_death_of_workers_is_announced_once_on_each_engine(simulation, url, is_deadly):
    """A real server takes half a minute to notice each death."""
    app, starts, seen = App("shop", url), [], []

    @app.around_attempt
    def report(job):
        try:
            yield
        except Exception as error:
            seen.append((job.id, job.is_last, str(error)))
            raise

    @app.job(retries=1, backoff=Backoff(1))
    async def poison():
        starts.append(current_job().id)
        await trio.sleep_forever()

    host = await start(simulation, "worker", app)
    async with app.open(jobs="none"):
        id = await poison.enqueue()
    for count in range(1, 4 + is_deadly):
        await until(lambda count=count: len(starts) + len(seen) >= count, 500)
        host.crash()
        await host.restart()
    await trio.sleep(300)
    assert starts == [id] * 3
    assert seen == [(id, True, "The process of job poison died during 3 attempts, the last in isolation")]
    assert [job.fate.crashed for job in await failed_jobs(url, "poison")] == [True]
