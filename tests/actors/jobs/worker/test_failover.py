"""Running jobs through outages, pauses, crashes and shutdowns."""

import time
from collections import Counter

import pytest
import trio

from actors import Backoff
from actors._model.supervision._supervisor import RestartWanted
from actors.app import App, current_job
from actors.mq import channels
from tests.actors.app._support import SIMULATED, failed_jobs, start, until

pytestmark = pytest.mark.tenure_simulation(seeds=2, time_limit=86_400, check_replay=False)


class Shop:
    """An app whose job sleeps, with the numbers of the calls that have started and ended."""

    def __init__(self, store=SIMULATED, shutdown_within=30, **options):
        self.app, self.starts, self.ends = App("shop", store=store, shutdown_within=shutdown_within), [], []

        @self.app.job(retries=0, **options)
        async def work(number: int, seconds: float):
            self.starts.append(number)
            await trio.sleep(seconds)
            self.ends.append(number)

        self.work = work

    async def enqueue(self, *durations):
        async with self.app.open(jobs="none"):
            for number, seconds in enumerate(durations):
                await self.work.enqueue(number, seconds)

    async def is_empty(self):
        (queue,) = await channels(SIMULATED, cluster="shop")
        return (queue.messages, queue.dead_letters.messages) == (0, 0)


@pytest.mark.parametrize("seconds", [15, 25, 600])
async def test_an_outage_starts_no_second_copy(simulation, seconds):
    shop = Shop(concurrency=2)
    for name in ("east", "west", "idle"):
        await start(simulation, name, shop.app)
    await trio.sleep(30)
    await shop.enqueue(5, 10, 1000, 1000)
    await until(lambda: len(shop.starts) == 4)
    simulation.stop_store()
    await trio.sleep(seconds)
    simulation.partition(["east"], ["store"])
    simulation.start_store()
    await trio.sleep(12)  # A call that a partition swallows takes five seconds to time out.
    simulation.heal()
    await trio.sleep(1100)
    assert sorted(shop.starts) == sorted(shop.ends) == [0, 1, 2, 3]
    assert await shop.is_empty()


@pytest.mark.tenure_simulation(seeds=5, time_limit=86_400, check_replay=False)
async def test_lost_replies_neither_strand_nor_repeat_a_job(simulation):
    shop = Shop(concurrency=3)
    await shop.enqueue(*[0.5] * 30)
    await start(simulation, "worker", shop.app)
    simulation.lose_store_replies(0.3)
    await trio.sleep(200)
    simulation.lose_store_replies(0)
    await trio.sleep(30)
    assert sorted(shop.starts) == sorted(shop.ends) == [*range(30)]
    assert await shop.is_empty()


async def test_a_process_that_is_cut_off_cancels_a_job_that_another_has_started(simulation):
    shop = Shop()
    await shop.enqueue(100)
    await start(simulation, "east", shop.app)
    await until(lambda: shop.starts)
    await start(simulation, "west", shop.app)
    simulation.partition(["east"], ["store"])
    await until(lambda: len(shop.starts) == 2, within=30)
    simulation.heal()
    await trio.sleep(200)
    assert (shop.starts, shop.ends) == ([0, 0], [0])
    assert await shop.is_empty()


@pytest.mark.parametrize("seconds", [30, 100])
async def test_a_process_that_was_taken_for_dead_keeps_a_job_that_nobody_has_started(simulation, seconds):
    shop = Shop()
    shop.app.job(name="other")(lambda: None)
    async with shop.app.open(jobs="other"):
        await start(simulation, "east", shop.app, lambda: shop.work.enqueue(0, seconds))
        await until(lambda: shop.starts)
        simulation.partition(["east"], ["store"])
        await trio.sleep(40)
        assert {each.name: each.in_hand for each in await channels(SIMULATED, cluster="shop")}["work"] == 0
        simulation.heal()
        await trio.sleep(10)
        await start(simulation, "west", shop.app)
        await trio.sleep(200)
    assert shop.starts == shop.ends == [0]


async def test_a_late_result_does_not_settle_the_attempt_of_another_process(simulation):
    app, attempts = App("shop", store=SIMULATED), []

    @app.job(retries=0)
    async def work():
        attempts.append(number := len(attempts))
        await trio.sleep(60 if number else 30)
        if not number:
            raise ValueError("late")

    east = await start(simulation, "east", app, work.enqueue)
    await until(lambda: attempts)
    east.pause()
    await start(simulation, "west", app)
    await until(lambda: len(attempts) == 2, within=30)
    await trio.sleep(15)
    east.resume()
    await trio.sleep(100)
    assert attempts == [0, 1]
    assert await failed_jobs(SIMULATED, "work") == ()


@pytest.mark.parametrize("ends", ["before", "after"])
async def test_a_job_that_has_succeeded_too_late_does_not_run_again_in_that_process(simulation, ends):
    app, runs = App("shop", store=SIMULATED), []

    @app.job
    def work():
        runs.append("start")
        time.sleep(1000 if len(runs) > 1 else 10 if ends == "before" else 60)

    await start(simulation, "east", app, work.enqueue)
    await until(lambda: runs)
    simulation.partition(["east"], ["store"])
    west = await start(simulation, "west", app)
    await until(lambda: len(runs) == 2, within=30)
    simulation.heal()
    await trio.sleep(60)
    west.crash()
    await trio.sleep(100)
    (queue,) = await channels(SIMULATED, cluster="shop")
    assert (len(runs), queue.messages) == (2, 0)


async def test_no_job_starts_while_a_result_cannot_be_written(simulation):
    app, starts = App("shop", store=SIMULATED), []

    @app.job(concurrency=1)
    async def work(number: int):
        starts.append(number)
        if number == 2:
            simulation.stop_store()
        if number > 2:
            await trio.sleep(0.06)

    async with app.open(jobs="none"):
        for number in range(10):
            await work.enqueue(number)
    simulation.set_latency(0.001)
    await start(simulation, "worker", app)
    await trio.sleep(10)
    assert starts == [0, 1, 2, 3]
    simulation.start_store()
    await trio.sleep(10)
    assert sorted(starts) == [*range(10)]


# -- crashes


@pytest.mark.parametrize("store", [SIMULATED, "etcd://store:2379"])
@pytest.mark.parametrize("retries", [0, 4])
@pytest.mark.system
async def test_only_the_job_that_kills_its_process_fails(simulation, store, retries):
    app, runs, done, poisoned = App("shop", store=store), Counter(), set(), []

    async def work(name: str):
        runs[name] += 1
        await trio.sleep(1 if name == "poison" else 3)
        if name == "poison":
            poisoned.append(current_job().attempt)
            await trio.sleep_forever()
        done.add(name)

    first, second = (app.job(name=name, retries=retries, backoff=Backoff(1))(work) for name in ("first", "second"))
    async with app.open(jobs="none"):
        for job, name in ((first, "a"), (first, "poison"), (first, "b"), (second, "c")):
            await job.enqueue(name)
    host = await start(simulation, "worker", app)
    with trio.move_on_after(400):
        while True:
            await until(lambda count=len(poisoned): len(poisoned) > count, within=500)  # noqa: B008
            host.crash()
            await host.restart()
    assert runs["poison"] == max(3, retries + 1)
    assert done == {"a", "b", "c"}
    (letter,) = await failed_jobs(store, "first")
    assert (letter.fate.crashed, letter.fate.deliveries) == (True, max(3, retries + 1))
    assert await failed_jobs(store, "second") == ()


@pytest.mark.system
async def test_a_crash_does_not_reduce_concurrency_and_two_isolate_only_their_jobs(simulation):
    shop = Shop()
    await shop.enqueue(*[100] * 4)
    host = await start(simulation, "worker", shop.app)
    for total in (4, 8):
        await until(lambda: len(shop.starts) == total, within=30)  # noqa: B023
        host.crash()
        await host.restart()
    await trio.sleep(35)
    assert len(shop.starts) == 9
    await shop.enqueue(100, 100)
    await until(lambda: len(shop.starts) == 11, within=1)
    await until(lambda: len(shop.ends) == 6, within=450)


@pytest.mark.parametrize("path", ["/shop jobs/fetcher", "/shop jobs/heartbeat"])
async def test_a_restart_of_the_fetcher_or_the_heartbeat_interrupts_no_job(simulation, path):
    shop = Shop(concurrency=2)
    await shop.enqueue(*[15] * 8)
    async with shop.app.open():
        for _ in range(4):
            await trio.sleep(7)
            cell = shop.app.system._core.root.find(path)
            cell.supervisor.context.cell_.mailbox.post(RestartWanted(cell))
        await until(lambda: len(shop.ends) == 8, within=60)
    assert sorted(shop.starts) == [*range(8)]
    assert await shop.is_empty()


# -- shutdown


async def test_results_are_written_until_the_shutdown_deadline(simulation):
    shop = Shop()
    await shop.enqueue(2)
    host = await start(simulation, "east", shop.app)
    await until(lambda: shop.starts)
    simulation.stop_store()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(host.stop)
        await trio.sleep(27)
        simulation.start_store()
    await start(simulation, "west", shop.app)
    await trio.sleep(60)
    assert shop.starts == [0]
    assert await shop.is_empty()


@pytest.mark.system
async def test_a_job_that_runs_until_the_deadline_is_not_taken_over_before(simulation):
    shop = Shop(shutdown_within=100)
    await shop.enqueue(98.9)
    await start(simulation, "idle", shop.app, jobs="none")
    async with shop.app.open():
        await until(lambda: shop.starts)
        await start(simulation, "west", shop.app)
    await trio.sleep(200)
    assert shop.starts == shop.ends == [0]


async def test_an_idle_process_stops_promptly_during_an_outage(simulation):
    async with Shop().app.open():
        await trio.sleep(1)
        simulation.stop_store()
        await trio.sleep(10)
        began = trio.current_time()
    assert trio.current_time() - began < 10


async def test_an_error_in_the_block_returns_the_running_jobs_at_once(simulation):
    shop = Shop()
    await shop.enqueue(0, 100)
    with pytest.raises(KeyError):
        async with shop.app.open():
            await until(lambda: shop.ends)
            raise KeyError
    await start(simulation, "west", shop.app)
    await trio.sleep(1)
    assert sorted(shop.starts) == [0, 1, 1]


async def test_the_shutdown_report_names_only_the_job_that_was_running(autojump_clock):
    shop = Shop("embedded:")
    shop.app.job(name="unused")(lambda: None)
    shop.app.job(name="last")(lambda: None)
    async with shop.app.open():
        await shop.work.enqueue(0, 1000)
        await until(lambda: shop.starts)
        system = shop.app.system
    blamed = [line for line in str(system.report).splitlines() if "not healthy" in line]
    assert any("work" in line for line in blamed), str(system.report)
    assert not [line for line in blamed for name in ("unused", "last", "fetcher", "heartbeat") if name in line]
