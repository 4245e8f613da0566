"""Jobs on the virtual clock and in the simulation: arguments, retries, ids, limits, outages and deploys."""

import logging
import time
from contextlib import suppress
from dataclasses import make_dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest
import trio

from actors import Backoff, DoNotRetry
from actors.app import App, EnqueueFailed, current_job
from actors.mq import channels, open_channels
from tests._scale import scaled

from ._support import SIMULATED, Order, failed_jobs, start, until

pytestmark = pytest.mark.tenure_simulation(seeds=1, time_limit=400 * 86_400)


@pytest.fixture(params=[SIMULATED, "etcd://store:2379"], ids=["table", "channels"])
def store(request):
    return request.param


async def test_arguments_arrive_as_their_declared_types(autojump_clock):
    app, calls = App("shop", store="embedded:"), []

    @app.job
    async def record(self: Order, /, when: datetime, *prices: Decimal, note: str | None = None, **tags: bytes):
        calls.append((self, when, prices, note, tags))

    when = datetime(2030, 1, 1, tzinfo=UTC)
    async with app.open():
        await record.enqueue(Order("tea"), when)
        await until(lambda: calls)
        await record.enqueue(Order("x" * 2_000_000), when, Decimal("1.50"), Decimal(2), note="gift", job=b"\0")
        await until(lambda: len(calls) == 2)
    assert calls == [
        (Order("tea"), when, (), None, {}),
        (Order("x" * 2_000_000), when, (Decimal("1.50"), Decimal(2)), "gift", {"job": b"\0"}),
    ]


async def test_each_way_to_pass_arguments_gives_the_same_call(autojump_clock):
    app, calls = App("shop", store="embedded:"), []

    @app.job(concurrency=1)
    async def record(first: int, second: int = 2, *, third: int, fourth: int = 4):
        calls.append((first, second, third, fourth))

    async with app.open():
        await record.enqueue(1, third=3)
        await record.enqueue(1, 2, third=3)
        await record.enqueue(fourth=4, third=3, second=2, first=1)
        for args, kwargs, text in [
            ((1,), {}, "missing"),
            ((1, 2, 3), {}, "too many"),
            ((1, 2, 3), {"third": 3}, "too many"),
            ((1,), {"first": 1, "third": 3}, "multiple values"),
            ((1,), {"third": 3, "fifth": 5}, "unexpected"),
        ]:
            with pytest.raises(TypeError, match=text):
                await record.enqueue(*args, **kwargs)
        await until(lambda: len(calls) == 3)
    assert calls == [(1, 2, 3, 4)] * 3


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_five_retries_are_six_attempts_and_the_id_survives_them_and_a_redrive(simulation, store):
    app, attempts = App("shop", store=store), []

    @app.job(retries=5)
    async def charge():
        attempts.append(current_job())
        raise ValueError("no such customer")

    await start(simulation, "worker", app)
    async with app.open(jobs="none"), open_channels(store, cluster="shop") as kv:
        job_id = await charge.enqueue()
        await trio.sleep(100)
        assert [each.attempt for each in attempts] == [1, 2, 3, 4, 5, 6]
        (letter,) = await kv.dead_letters("charge")
        assert letter.fate.error == "ValueError: no such customer"
        await kv.redrive("charge")
        await until(lambda: len(attempts) == 7)
    assert attempts[-1].attempt == 1
    assert {(each.id, each.name, each.scheduled_at) for each in attempts} == {
        (job_id, "charge", attempts[0].scheduled_at)
    }


async def test_a_timeout_is_a_failure_and_do_not_retry_is_final(simulation, store):
    app, started = App("shop", store=store), []

    @app.job(retries=1, timeout=timedelta(seconds=3), backoff=Backoff(10))
    async def work(hangs: bool):
        started.append(hangs)
        if hangs:
            await trio.sleep_forever()
        raise DoNotRetry("invalid address")

    async with app.open():
        await work.enqueue(True)
        await work.enqueue(False)
        await trio.sleep(60)
    assert sorted(started) == [False, True, True]
    assert [each.fate.error for each in await failed_jobs(store, "work")] == [
        "DoNotRetry: invalid address",
        "TimeoutError: work did not finish within timeout=3 s",
    ]


async def test_delay_and_priority(autojump_clock):
    app, runs = App("shop", store="embedded:"), {}

    @app.job(concurrency=1)
    async def work(name: str):
        runs[name] = trio.current_time(), current_job().scheduled_at

    async with app.open():
        began = trio.current_time()
        await work.enqueue("now")
        later = work.options(delay=timedelta(minutes=1))
        await later.options(priority=-1).enqueue("low")
        await later.enqueue("normal")
        await later.options(priority=5).enqueue("high")
        await trio.sleep(120)
    assert list(runs) == ["now", "high", "normal", "low"]
    assert runs["high"][0] - began == pytest.approx(60, abs=0.1)
    assert (runs["high"][1] - runs["now"][1]).total_seconds() == pytest.approx(60, abs=0.1)


async def test_eight_jobs_run_at_a_time_and_def_jobs_do_not_block_the_loop(simulation, store):
    app, starts = App("shop", store=store), []

    @app.job
    def work():
        starts.append(time.monotonic())
        time.sleep(100)

    async with app.open():
        for _ in range(10):
            await work.enqueue()
        await trio.sleep(50)
        assert len(starts) == 8
        await trio.sleep(200)
    assert len(starts) == 10


async def test_a_backlog_never_expires(simulation, store):
    app, done = App("shop", store=store), []

    @app.job
    async def work():
        done.append(current_job().id)

    async with app.open(jobs=()):
        job_id = await work.enqueue()
    (channel,) = await channels(store, cluster="shop")
    assert (channel.name, channel.settings.capacity) == ("work", 1_000_000)
    await trio.sleep(365 * 86_400)
    async with app.open():
        await until(lambda: done == [job_id])


async def test_the_jobs_of_a_dead_process_run_again_within_30_seconds(simulation, store):
    app, runs = App("shop", store=store), []

    @app.job
    async def work():
        runs.append(current_job().id)
        await trio.sleep(1000 if len(runs) == 1 else 0)

    first = await start(simulation, "first", app, work.enqueue)
    await until(lambda: runs)
    await start(simulation, "second", app)
    await trio.sleep(7)
    first.crash()
    await until(lambda: len(runs) == 2, within=30)
    assert runs[0] == runs[1]


async def test_enqueue_raises_after_30_seconds_when_full_and_a_deploy_raises_the_capacity(simulation, store):
    def release(capacity):
        app = App("shop", store=store)

        @app.job(capacity=capacity)
        async def work():
            await trio.sleep(10_000)

        return app, work

    app, work = release(2)
    async with app.open(jobs="none"):
        await work.enqueue()
        await work.enqueue()
        began = trio.current_time()
        with pytest.raises(EnqueueFailed, match=r"work: its queue was full for 30 s.*was not stored") as caught:
            await work.enqueue()
        assert trio.current_time() - began == pytest.approx(30, abs=0.1)
        assert not caught.value.may_be_stored
        await start(simulation, "worker", release(3)[0])
        await work.enqueue()
    assert (await channels(store, cluster="shop"))[0].messages == 3


@pytest.mark.tenure_simulation(seeds=3)
@pytest.mark.parametrize("fault", ["outage", "partition", "lost replies"])
async def test_enqueue_in_an_outage_raises_after_30_seconds_and_tells_the_truth(simulation, store, fault):
    app, done, errors = App("shop", store=store), [], []

    @app.job
    async def work():
        done.append(current_job().id)

    async with app.open():
        if fault == "outage":
            simulation.stop_store()
        elif fault == "partition":
            simulation.partition(["test"], ["store"])
        else:
            simulation.lose_store_replies(1)
        for _ in range(2):
            began = trio.current_time()
            with pytest.raises(EnqueueFailed, match="the store") as caught:
                await work.enqueue()
            assert trio.current_time() - began == pytest.approx(30, abs=0.1)
            errors.append(caught.value)
        simulation.heal()
        simulation.lose_store_replies(0)
        simulation.start_store()
        accepted = await work.enqueue()
        await trio.sleep(60)
    assert len(done) == len(set(done))
    assert {accepted} <= set(done) <= {accepted, *(error.id for error in errors if error.may_be_stored)}
    assert errors[0].may_be_stored or fault != "lost replies"
    assert all(("may be stored" in str(error)) == error.may_be_stored for error in errors)


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_dropping_an_old_failed_job_logs_an_error(tmp_path, caplog):
    url = f"sqlite:{tmp_path}/shop.db"
    app = App("shop", store=url)

    @app.job(retries=0)
    async def work():
        raise ValueError

    def drops():
        return [each for each in caplog.records if "Dropped 1 of the failed jobs" in each.getMessage()]

    async with app.open(jobs="none"), open_channels(url, cluster="shop") as kv:
        await kv.configure("work", max_dead_letters=1)
    async with app.open():
        await work.enqueue()
        await work.enqueue()
        await until(drops)
    assert [each.levelno for each in drops()] == [logging.ERROR]
    assert "work" in drops()[0].getMessage()


# -- deploys


def old_release(store, calls):
    app = App("shop", store=store)

    @app.job(retries=0)
    async def ship(order: Order):
        calls.append(("old", order.item))

    return app, ship


NewOrder = make_dataclass("Order", [("item", str), ("quantity", int, 1), ("gift", bool, False)])


def new_release(store, calls):
    app = App("shop", store=store)

    @app.job(retries=0, name="ship")
    async def ship_order(order: NewOrder, express: bool = False):
        calls.append(("new", order.item, order.gift, express, current_job().attempt))

    return app, ship_order


async def test_a_deploy_can_rename_a_job_and_add_a_parameter_with_a_default(simulation, store):
    calls = []
    app, ship = old_release(store, calls)
    async with app.open(jobs="none"):
        await ship.enqueue(Order("tea"))
    await start(simulation, "new", new_release(store, calls)[0])
    await until(lambda: calls == [("new", "tea", False, False, 1)])


@pytest.mark.tenure_simulation(seeds=scaled(1, 2, soak=6), check_replay=False)
@pytest.mark.system
async def test_a_worker_leaves_a_job_whose_arguments_it_lacks_for_one_that_has_them(simulation, store):
    calls = []
    for name in ("old-1", "old-2", "old-3"):
        await start(simulation, name, old_release(store, calls)[0])
    app, ship = new_release(store, calls)
    async with app.open(jobs="none"):
        await trio.sleep(1)
        for _ in range(5):
            await ship.enqueue(NewOrder("express"), express=True)
        await ship.enqueue(NewOrder("gift", gift=True))
        await ship.enqueue(NewOrder("plain"))
    await until(lambda: calls, within=2)
    await trio.sleep(30)
    assert calls == [("old", "plain")]
    await start(simulation, "new", app)
    await trio.sleep(30)
    assert sorted(calls[1:]) == [("new", "express", False, True, 1)] * 5 + [("new", "gift", True, False, 1)]
    assert await failed_jobs(store, "ship") == ()


@pytest.mark.actor_system(unread_failures=TypeError)
async def test_a_job_that_its_function_no_longer_fits_is_kept_with_the_reason(simulation, store):
    app, ship = old_release(store, [])
    async with app.open(jobs="none"):
        await ship.enqueue(Order("tea"))
    app = App("shop", store=store)

    @app.job(retries=0)
    async def ship(order: int, address: str):
        raise AssertionError

    async with app.open():
        await trio.sleep(5)
    (letter,) = await failed_jobs(store, "ship")
    assert "invalid stored argument 'order'" in letter.fate.error
    assert "without 'address'; give that parameter a default" in letter.fate.error


async def test_a_running_job_finishes_at_shutdown_and_can_enqueue_another(simulation, store):
    app, runs = App("shop", store=store), []

    @app.job
    async def second():
        runs.append("second")

    @app.job
    async def first():
        runs.append("first")
        await trio.sleep(10)
        await second.enqueue()

    host = await start(simulation, "worker", app, first.enqueue)
    await until(lambda: runs)
    await host.stop()
    assert runs == ["first"]
    await start(simulation, "successor", app)
    await trio.sleep(60)
    assert runs == ["first", "second"]


@pytest.mark.tenure_simulation(seeds=scaled(1, 2, soak=5), check_replay=False)
async def test_no_accepted_job_is_lost_under_random_faults(simulation, store):
    app, accepted, done, ticks = App("shop", store=store), set(), set(), []

    @app.job
    async def work():
        await trio.sleep(0.5)
        done.add(current_job().id)

    @app.cron("*/15 * * * * *")
    async def tick():
        ticks.append(f"{current_job().scheduled_at:%M:%S}")

    async def produce():
        while trio.current_time() < 60:
            with suppress(EnqueueFailed):
                accepted.add(await work.enqueue())
            await trio.sleep(1)

    for name in ("east", "west"):
        await start(simulation, name, app, produce)
    await simulation.inject_faults(60)
    await trio.sleep(120)
    assert accepted
    assert accepted <= done
    assert ticks.count("02:45") == 1
    assert await failed_jobs(store, "work") == ()


@pytest.mark.tenure_simulation(seeds=8)
@pytest.mark.parametrize("event", ["pause", "store outage"])
@pytest.mark.system
async def test_jobs_that_are_enqueued_with_an_overdue_lease_run_once(simulation, store, event):
    app, ran = App("shop", store=store), []

    @app.job
    async def record(number: int):
        ran.append(number)

    async def enqueue():
        await record.enqueue(0)
        await trio.sleep(23)  # ends late in the event
        async with trio.open_nursery() as nursery:
            for number in range(1, 6):
                nursery.start_soon(record.enqueue, number)

    await start(simulation, "worker", app)
    web = await start(simulation, "web", app, enqueue)
    await until(lambda: ran)
    await trio.sleep(1)
    begin, end = (web.pause, web.resume) if event == "pause" else (simulation.stop_store, simulation.start_store)
    begin()
    await trio.sleep(25)
    end()
    await trio.sleep(30)
    assert sorted(ran) == [*range(6)]
