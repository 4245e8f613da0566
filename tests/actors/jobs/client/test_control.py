"""`Job.get`, `result`, `list`, `cancel`, `retry`, `pause` and `resume`."""

import asyncio
import json
import os
import pickle
import re
import subprocess
import sys
import threading
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import pytest
import trio
from fastapi.encoders import jsonable_encoder
from pydantic import TypeAdapter

from actors import InvalidSetting, Request, handles
from actors.app import App, JobFailed, JobInfo, Retry, current_job
from actors.entities import Entity
from tests._subprocess import ROOT, TIMEOUT
from tests.actors.app._support import SIMULATED, Order, start, until
from tests.examples.programs import python

from . import control_jobs


async def reaches(job, id, state):
    with trio.fail_after(TIMEOUT):
        while (info := await job.get(id)).state != state:  # noqa: ASYNC110
            await trio.sleep(0.02)
    return info


def shop(url="embedded:"):
    app = App("shop", url)

    @app.job(retries=1, keep_result=timedelta(hours=1))
    async def price(order: Order, note: str = "") -> Order:
        if order.quantity < 0:
            raise ValueError("negative")
        return Order(order.item, order.quantity * 2)

    return app, price


async def test_a_job_is_described_through_its_life(autojump_clock):
    app, price = shop()
    async with app.open():
        id = await price.options(delay=60, priority=3).enqueue(Order("tea", -1))
        info = await price.get(id)
        assert (info.id, info.name, info.state, info.priority) == (id, "price", "scheduled", 3)
        assert (info.arguments, info.attempts, info.finished_at) == ({"order": Order("tea", -1)}, (), None)
        assert (info.scheduled_at - info.enqueued_at, info.enqueued_at.tzinfo) == (timedelta(seconds=60), UTC)
        await trio.sleep(60.5)
        assert (await price.get(id)).state == "retrying"
        with pytest.raises(JobFailed, match=f"price {id} has failed: ValueError: negative") as failure:
            await price.result(id)
    info = pickle.loads(pickle.dumps(failure.value)).info
    first, last = info.attempts
    assert (info.state, info.arguments, last.error_type) == (
        "failed",
        {"order": Order("tea", -1)},
        "builtins.ValueError",
    )
    assert 'raise ValueError("negative")' in first.traceback
    assert info.scheduled_at <= first.started_at < last.started_at <= info.finished_at + timedelta(milliseconds=1)
    assert last.worker.endswith(str(os.getpid()))


async def test_a_fastapi_handler_can_return_a_job(autojump_clock):
    app, price = shop()
    async with app.open():
        id = await price.enqueue(Order("tea", -1))
        info = await reaches(price, id, "failed")
    encoded = jsonable_encoder([info])[0]
    assert (encoded["id"], encoded["attempts"][0]["error"]) == (id, "ValueError: negative")
    assert encoded.keys() == TypeAdapter(JobInfo).dump_python(info).keys()
    assert "position_" not in encoded


@pytest.mark.parametrize("kind", ["async", "thread"])
async def test_a_traceback_begins_in_the_application(kind):
    app = App("shop", "embedded:")

    def parse() -> None:
        json.loads("{")

    async def parse_async() -> None:
        json.loads("{")

    job = app.job(retries=0)(parse_async if kind == "async" else parse)
    async with app.open():
        (attempt,) = (await reaches(job, await job.enqueue(), "failed")).attempts
    files = re.findall('File "(.+)"', attempt.traceback)
    assert (files[0], files[-1]) == (__file__, json.decoder.__file__)


async def test_a_result_is_typed_and_expires(autojump_clock):
    app, price = shop()
    async with app.open():
        id = await price.enqueue(Order("tea", 2))
        assert await price.result(id) == await price.result(id, timeout=0) == Order("tea", 4)
        info = await price.get(id)
        assert (info.arguments, [each.error for each in info.attempts]) == ({"order": Order("tea", 2)}, [None])
        await trio.sleep(3601)
        assert (await price.get(id), await price.list()) == (None, [])
        with pytest.raises(LookupError, match="unknown or has expired"):
            await price.result(id)


async def test_a_timeout_leaves_the_job_alone(autojump_clock):
    app, price = shop()
    async with app.open():
        id, began = await price.options(delay=100).enqueue(Order("tea")), trio.current_time()
        with pytest.raises(trio.TooSlowError, match="after 30 s: it is scheduled"):
            await price.result(id)
        assert trio.current_time() - began == pytest.approx(30)
        assert await price.result(id, timeout=None) == Order("tea", 2)


@pytest.mark.parametrize(
    ("value", "problem"), [(7, "str"), ("x" * 1_000_001, "exceeds the limit")], ids=["type", "size"]
)
async def test_an_invalid_result_fails_the_job_without_a_retry(autojump_clock, value, problem):
    app = App("shop", "embedded:")

    @app.job(keep_result=60)
    async def export() -> str:
        return value

    async with app.open():
        with pytest.raises(JobFailed, match=f"cannot be stored: .*{problem}") as failure:
            await export.result(await export.enqueue())
    assert len(failure.value.info.attempts) == 1


def test_keep_result_is_checked_at_the_decorator():
    def unknown(): ...

    def unusable() -> threading.Thread: ...

    def fine() -> None: ...

    for function, keep, text in (
        (unknown, 60, "needs a return annotation"),
        (unusable, 60, "cannot be serialized"),
        *((fine, keep, "keep_result of job fine must be") for keep in (0, -1, True, "1h", float("inf"))),
    ):
        with pytest.raises(InvalidSetting, match=text):
            App("shop").job(keep_result=keep)(function)
    App("shop").job(keep_result=1)(fine)


async def test_a_call_that_cannot_reach_the_store_says_what_to_do(autojump_clock):
    app, price = shop()
    with pytest.raises(RuntimeError, match="is not running"):
        await price.get("a")
    async with app.open():
        with pytest.raises(RuntimeError, match=r"Use `await price.get\("):
            price.get_sync("a")


async def test_lists_are_paged_newest_first(autojump_clock):
    app, price = shop()
    async with app.open(jobs="none"):
        ids = await app.enqueue_many(price.prepare(Order("tea", number)) for number in range(450))
        first = await price.list("waiting", 300)
        assert [each.id for each in first + await price.list(limit=300, after=first[-1])] == ids[::-1]
        assert (len(await price.list()), await price.list("failed")) == (100, [])


@dataclass
class Start(Request[str]):
    pass


async def test_the_result_of_an_entitys_job_can_be_awaited_at_once(autojump_clock):
    app, price = shop()

    @app.entity
    class Cart(Entity[Start, int]):
        @handles(Start)
        def start(self, msg: Start) -> str:
            return self.enqueue(price, Order("tea"))

    async with app.open():
        assert await price.result(await app.ref(Cart, "a").ask(Start())) == Order("tea", 2)


async def test_pause_lets_running_jobs_finish_and_outlasts_a_restart(url):
    app, release, runs = App("shop", url), trio.Event(), []

    @app.job
    async def ship(order: int) -> None:
        runs.append(order)
        await release.wait()

    async with app.open():
        first = await ship.enqueue(1)
        await until(lambda: runs)
        for _ in range(2):
            await ship.pause()
        second = await ship.enqueue(2)
        release.set()
        await ship.result(first)
    async with app.open():
        with pytest.raises(trio.TooSlowError, match="it is waiting"):
            await ship.result(second, timeout=0.7)
        await ship.resume()
        await ship.result(second)
    assert runs == [1, 2]


def test_blocking_calls_need_no_app_and_no_thread(url):
    app, price = shop(url)
    threads = set(threading.enumerate())
    assert (price.list_sync(), price.get_sync("a")) == ([], None)
    price.pause_sync()
    good, bad, unwanted = (price.enqueue_sync(Order("tea", quantity)) for quantity in (1, -1, 5))
    assert [price.cancel_sync(unwanted), price.cancel_sync(unwanted), price.retry_sync(good)] == [True, False, False]
    assert [each.id for each in price.list_sync("waiting")] == [bad, good]
    with pytest.raises(trio.TooSlowError):
        price.result_sync(good, timeout=0.05)
    price.resume_sync()
    assert set(threading.enumerate()) <= threads  # Those of earlier tests may have ended.

    async def serve():
        async with app.open():
            assert await trio.to_thread.run_sync(price.result_sync, good) == Order("tea", 2)
            await reaches(price, bad, "failed")

    trio.run(serve)
    assert price.result_sync(good) == asyncio.run(price.result(good)) == trio.run(price.result, good) == Order("tea", 2)
    with pytest.raises(JobFailed, match="was cancelled"):
        price.result_sync(unwanted)
    assert (price.retry_sync(bad), price.retry_sync(bad), price.get_sync(bad).state) == (True, False, "waiting")
    assert len(price.get_sync(bad).attempts) == 2


@pytest.mark.system
def test_blocking_calls_work_under_gevent_and_in_a_child_of_a_running_app(url):
    program = f"""
import os, sys, trio
from tests.actors.jobs.client.test_control import Order, shop
app, price = shop({url!r})
async def main():
    async with app.open():
        await price.result(id := await price.enqueue(Order("tea")))
        if not os.fork():
            print(price.result_sync(id).quantity, len(price.list_sync()), flush=True)
            os._exit(0)
        await trio.to_thread.run_sync(os.wait)
trio.run(main)
"""
    assert python("-W", "ignore", "-c", program, folder=ROOT)[:2] == (0, "2 1\n")
    program = f"""
from tests.actors.jobs.client.test_control import Order, shop
from gevent import monkey, spawn
monkey.patch_all()
app, price = shop({url!r})
print([each.get() for each in [spawn(lambda: len(price.list_sync())) for _ in range(8)]])
"""
    assert python("-W", "ignore", "-c", program, folder=ROOT)[:2] == (0, f"{[1] * 8}\n")


async def test_a_cancellation_passes_the_hooks_frees_the_lock_and_is_no_failure(autojump_clock, caplog):
    app, events = App("shop", "embedded:"), []

    @app.around_attempt
    @contextmanager
    def watch(job):
        try:
            yield
        finally:
            events.append("left")

    @app.job(concurrency=1)
    async def sync(seconds: float) -> None:
        await trio.sleep(seconds)

    async with app.open():
        stuck, behind = [await sync.options(lock="k").enqueue(seconds) for seconds in (1e6, 0)]
        await trio.sleep(10)
        assert await sync.cancel(stuck)
        await sync.result(behind, timeout=1)
        info = await sync.get(stuck)
    assert (info.state, events, [each.error for each in info.attempts]) == (
        "cancelled",
        ["left", "left"],
        ["The attempt was cancelled"],
    )
    assert ".<locals>.sync\n" in info.attempts[0].traceback
    assert [record.message for record in caplog.records if record.levelname != "INFO"] == []


@pytest.mark.parametrize(("end", "state"), [(None, "succeeded"), (Retry(0, counts=False), "cancelled")])
async def test_a_thread_that_ignores_the_flag_frees_its_place_and_decides_the_result(end, state):
    app, release, runs = App("shop", "embedded:", threads=1), threading.Event(), []

    @app.job(keep_result=60)
    def slow() -> int:
        runs.append(current_job())
        release.wait(TIMEOUT)
        if end is not None:
            raise end
        return 7

    @app.job
    def quick() -> None: ...

    async with app.open():
        id = await slow.enqueue()
        await until(lambda: runs)
        assert await slow.cancel(id)
        await quick.result(await quick.enqueue())
        assert (runs[0].is_cancelled, (await slow.get(id)).state) == (True, "running")
        release.set()
        await reaches(slow, id, state)
    assert len(runs) == 1


@pytest.mark.system
async def test_a_cancellation_reaches_each_kind_of_job_in_another_process(url, monkeypatch):
    monkeypatch.setenv("TENURE_STORE", url)
    errors = {
        control_jobs.on_trio: "The attempt was cancelled",
        control_jobs.on_asyncio: "The attempt was cancelled",
        control_jobs.in_thread: "InterruptedError: it saw the flag",
        control_jobs.in_child: "TimeoutError: in_child was cancelled",
        control_jobs.deaf_child: "TimeoutError: deaf_child was cancelled, and its process was killed 5 s later",
    }
    command = [sys.executable, "-m", "actors.cli", "run", f"{control_jobs.__name__}:app", "--log-level", "warning"]
    worker = await trio.lowlevel.open_process(command, cwd=ROOT, stderr=subprocess.DEVNULL)
    try:
        ids = {job: await job.enqueue() for job in errors}
        began = datetime.now(UTC)
        for job, id in ids.items():
            assert (await reaches(job, id, "running")).attempts[0].worker.endswith(f":{worker.pid}")
        render = control_jobs.render  # It needs a third child, which starts after the other two.
        assert await render.result(await render.enqueue(3), TIMEOUT) == control_jobs.Report(3, "done")
        for job, id in ids.items():
            assert await job.cancel(id)
        for job, id in ids.items():
            info = await reaches(job, id, "cancelled")
            assert ([each.error for each in info.attempts], info.finished_at > began) == ([errors[job]], True)
    finally:
        worker.kill()
        with trio.CancelScope(shield=True):
            await worker.wait()


@pytest.mark.tenure_simulation(seeds=1)
async def test_etcd_refuses_by_name(simulation):
    app, _ = shop("etcd://store:2379")
    with pytest.raises(InvalidSetting, match="keep_result= of job price needs the job table"):
        async with app.open():
            pass
    app = App("shop", "etcd://store:2379")
    mail = app.job(name="mail")(lambda: None)
    async with app.open():
        with pytest.raises(InvalidSetting, match=r"mail\.pause\(\) needs the job table"):
            await mail.pause()


@pytest.mark.tenure_simulation(seeds=3)
async def test_a_cancellation_outlasts_the_death_of_the_worker(simulation):
    app, runs = App("shop", SIMULATED), []

    @app.job
    async def sync(seconds: float) -> None:
        runs.append(seconds)
        await trio.sleep(seconds)

    async def operate():
        stuck, behind = [await sync.options(lock="k").enqueue(seconds) for seconds in (1e6, 0)]
        await until(lambda: runs)
        first.crash()
        assert await sync.cancel(stuck)
        await sync.result(behind, timeout=120)
        done.append((await sync.get(stuck)).state)

    done, first = [], await start(simulation, "first", app)
    await start(simulation, "operator", app, operate, jobs="none")
    await until(lambda: runs)
    await start(simulation, "second", app)
    await until(lambda: done, 200)
    assert (done, runs) == (["cancelled"], [1e6, 0])
