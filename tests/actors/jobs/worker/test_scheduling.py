"""Which job starts when: priority across processes, turns among job types, and the limit on threads."""

import time
from collections import Counter
from dataclasses import dataclass

import pytest
import trio

from actors import InvalidSetting, Request, handles
from actors.app import App, EnqueueFailed, current_job
from actors.entities import Entity
from actors.mq import channels
from tests.actors.app._support import SIMULATED, start, until

pytestmark = pytest.mark.tenure_simulation(seeds=1, time_limit=86_400)


class Load:
    """A `def` job that sleeps, and the most calls that have run at a time."""

    def __init__(self):
        self.running, self.started, self.peak = Counter(), [], 0

    def work(self, seconds: float):
        name = current_job().name
        self.started.append(name)
        self.running[name] += 1
        self.peak = max(self.peak, self.running.total())
        time.sleep(seconds)
        self.running[name] -= 1

    def jobs(self, app, count, **options):
        return [app.job(name=f"job{number}", **options)(self.work) for number in range(count)]


async def fill(app, jobs, count, seconds):
    async with app.open(jobs="none"):
        for job in jobs:
            for _ in range(count):
                await job.enqueue(seconds)


async def test_any_free_worker_takes_the_most_urgent_job(simulation):
    app, starts = App("shop", store=SIMULATED), []

    @app.job(concurrency=1)
    async def render(kind: str, seconds: float):
        starts.append(kind)
        await trio.sleep(seconds)

    for name in ("east", "west"):
        await start(simulation, name, app)
    async with app.open(jobs="none"):
        await render.enqueue("stuck", 10_000)
        for _ in range(10):
            await render.enqueue("ordinary", 10)
        await render.options(priority=1).enqueue("sooner", 1)
        await render.options(priority=9, delay=5).enqueue("delayed", 1)
        for _ in range(3):
            await render.options(priority=5).enqueue("urgent", 1)
        await until(lambda: len(starts) == 16, within=120)
    assert starts == ["stuck", "ordinary", "delayed", *["urgent"] * 3, "sooner", *["ordinary"] * 9]


async def test_a_slow_job_keeps_no_job_that_was_claimed_with_it_from_another_process(simulation):
    app, done = App("shop", store=SIMULATED), []

    @app.job(concurrency=1)
    async def work(seconds: float):
        if seconds:
            await trio.sleep(seconds)
        done.append(seconds)

    async with app.open(jobs="none"):
        for seconds in (0, 0, 1000, *[0] * 20):
            await work.enqueue(seconds)
    await start(simulation, "first", app)
    await trio.sleep(1)
    assert done == [0, 0]
    await start(simulation, "second", app)
    await until(lambda: len(done) == 22, within=1)


async def test_job_types_take_turns(simulation):
    app, load = App("shop", store=SIMULATED, threads=1), Load()
    await fill(app, load.jobs(app, 3), 4, 1)
    async with app.open():
        await until(lambda: len(load.started) == 12, within=15)
    assert [len(set(load.started[first : first + 3])) for first in range(0, 12, 3)] == [3] * 4
    assert load.peak == 1


@pytest.mark.parametrize(
    ("types", "concurrency", "threads", "variable", "peak"),
    [
        (5, 8, None, None, 16),
        (20, 8, None, None, 20),
        (40, 8, None, None, 32),
        (2, 24, None, None, 24),
        (20, 8, 4, None, 4),
        (5, 8, 4, " 30 ", 30),
    ],
)
@pytest.mark.system
async def test_threads_limits_the_def_jobs_of_a_process(
    simulation, monkeypatch, types, concurrency, threads, variable, peak
):
    app, load = App("shop", store=SIMULATED, threads=threads), Load()
    if variable is not None:
        monkeypatch.setenv("TENURE_THREADS", variable)
    await fill(app, load.jobs(app, types, concurrency=concurrency), 80 // types, 10)
    async with app.open():
        await trio.sleep(5)
        assert load.running.total() == peak
        assert sum(each.in_hand for each in await channels(SIMULATED, cluster="shop")) == peak
        await until(lambda: len(load.started) == 80, within=300)
    assert load.peak == peak


async def test_long_jobs_that_fill_the_default_threads_starve_no_other_job(simulation):
    app, load = App("shop", store=SIMULATED), Load()
    *long, short = load.jobs(app, 3)
    await fill(app, long, 10, 20)
    async with app.open():
        await until(lambda: load.running.total() == 16, within=1)
        for _ in range(5):
            await short.enqueue(0.1)
        await until(lambda: load.started.count(short.name) == 5, within=2)
    assert load.peak == 17


async def test_schedules_and_async_jobs_need_no_free_thread(simulation):
    app, load, ran = App("shop", store=SIMULATED, threads=1), Load(), set()
    await fill(app, load.jobs(app, 1), 2, 25)

    @app.cron("*/5 * * * * *")
    def tick():
        ran.add("tick")

    @app.job
    async def notify():
        ran.add("notify")

    async with app.open():
        await until(lambda: load.started)
        await notify.enqueue()
        await until(lambda: ran == {"tick", "notify"}, within=10)
    assert load.peak == 1


@pytest.mark.parametrize("threads", [0, -1, 2.0, True, "4"])
def test_invalid_threads(threads):
    with pytest.raises(InvalidSetting, match="threads must be an integer"):
        App("shop", threads=threads)


@pytest.mark.parametrize("text", ["0", "many", "-3", "1.5"])
def test_invalid_threads_in_the_environment(monkeypatch, text):
    monkeypatch.setenv("TENURE_THREADS", text)
    with pytest.raises(InvalidSetting, match=f"TENURE_THREADS must be an integer.*{text}"):
        App("shop", "embedded:").open()


async def test_etcd_refuses_threads_by_name(simulation):
    app = App("shop", "etcd://store:2379", threads=4)
    Load().jobs(app, 1)
    with pytest.raises(InvalidSetting, match="threads=4 needs the job table"):
        async with app.open():
            pass


# -- full queues


async def test_concurrent_enqueues_fill_a_small_queue_exactly_and_delay_no_other(simulation):
    app, accepted, refused = App("shop", store=SIMULATED), [], []
    small, other = app.job(name="small", capacity=3)(lambda: None), app.job(name="other")(lambda: None)

    async def enqueue():
        try:
            accepted.append(await small.enqueue())
        except EnqueueFailed as error:
            refused.append(error)

    async with app.open(jobs="none"), trio.open_nursery() as nursery:
        for _ in range(20):
            nursery.start_soon(enqueue)
        for _ in range(5):
            with trio.fail_after(1):
                await other.enqueue()
    assert len(accepted) == 3
    assert {("queue was full" in str(error), error.may_be_stored) for error in refused} == {(True, False)}
    assert {each.name: each.messages for each in await channels(SIMULATED, cluster="shop")} == {"small": 3, "other": 5}


async def test_cancelling_the_caller_that_sends_a_batch_fails_no_other(simulation):
    app, done, accepted = App("shop", store=SIMULATED), [], []
    simulation.set_latency(0.1)

    @app.job
    async def work():
        done.append(current_job().id)

    async def enqueue(within):
        with trio.move_on_after(within):
            accepted.append(await work.enqueue())

    async with app.open():
        async with trio.open_nursery() as nursery:
            for within in (0.05, 0.1, 0.25, 0.3, *[10] * 5):
                nursery.start_soon(enqueue, within)
        await trio.sleep(5)
    assert len(accepted) >= 5
    assert len(done) == len(set(done))
    assert set(accepted) <= set(done)


@dataclass
class Ask(Request[None]):
    job: str


@pytest.mark.parametrize("count", [3, pytest.param(600, marks=pytest.mark.slow)])
async def test_a_full_queue_holds_up_no_other_job_of_an_entity(simulation, count):
    app, done = App("shop", store=SIMULATED), Counter()

    async def record():
        done[current_job().name] += 1

    jobs = {"export": app.job(name="export", capacity=2)(record), "mail": app.job(name="mail")(record)}

    @app.entity
    class Account(Entity[Ask, int]):
        @handles(Ask)
        def ask(self, msg):
            for _ in range(count if msg.job == "export" else 1):
                self.enqueue(jobs[msg.job])

    async with app.open(jobs="mail"):
        await app.ref(Account, "ada").ask(Ask("export"))
        for number in range(1, 4):
            await trio.sleep(2)
            await app.ref(Account, "ada").ask(Ask("mail"))
            await until(lambda: done["mail"] == number, within=2)  # noqa: B023
        await start(simulation, "exporter", app)
        await until(lambda: done["export"] == count, within=300)
        await trio.sleep(10)
    assert done == {"mail": 3, "export": count}


async def test_a_job_that_is_announced_during_a_claim_starts_beside_jobs_that_never_end(monkeypatch, tmp_path):
    # As on a busy machine, the pause after a claim is over before the claimed job's task has run.
    monkeypatch.setattr("actors._jobs.worker._fetcher.PAUSE_PER_JOB", 0)
    app, started = App("shop", f"sqlite:{tmp_path}/shop.db"), []

    @app.job(concurrency=200)
    async def wait(number: int) -> None:
        started.append(number)
        await done.wait()

    done = trio.Event()
    async with app.open():
        try:
            for number in range(100):
                await wait.enqueue(number)
            await until(lambda: len(started) == 100)
        finally:
            done.set()
