"""`App.testing(eager=True)`, and the other calls that run a job inside another."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from dataclasses import dataclass

import pytest
import trio
from fastapi import FastAPI
from fastapi.testclient import TestClient
from freezegun import freeze_time

from actors import Backoff, InvalidSetting, Request, handles
from actors.app import App, JobEnded, JobFailed, _tester, current_job
from actors.entities import Entity


@pytest.fixture
def app():
    return App("shop", "embedded:")


@pytest.fixture
def note(app):
    @app.job(keep_result=60)
    def note(value: str) -> str:
        note.ran.append(value)
        note.threads.append(threading.current_thread())
        return value

    note.ran, note.threads = [], []
    return note


@dataclass
class Place(Request[str]):
    pass


@pytest.fixture
def order(app, note):
    @app.entity
    class Order(Entity[Place | JobEnded, int]):
        @handles(Place)
        def place(self, msg):
            return self.enqueue(note, "charge")

        @handles(JobEnded)
        def ended(self, msg):
            if msg.result(note) == "charge":
                self.enqueue(note, "ship")

    return app.ref(Order, "1")


def run_on(library, function):
    return trio.run(function) if library is trio else asyncio.run(function())


def test_a_job_runs_in_its_callers_thread_without_its_context(app, note):
    tenant = ContextVar("tenant", default="none")

    @app.job
    def parent() -> None:
        note.enqueue_sync(tenant.get())
        note.ran.append("parent ends")

    def request():
        tenant.set("ada")
        parent.enqueue_sync()
        return threading.current_thread()

    with app.testing(eager=True) as jobs, ThreadPoolExecutor() as threads:
        assert [threads.submit(request).result()] == note.threads
        assert (note.ran, jobs.run()) == (["none", "parent ends"], 0)


@pytest.mark.parametrize("is_open", [False, True])
@pytest.mark.parametrize("caller", [trio, asyncio])
@pytest.mark.parametrize("loop", ["trio", "asyncio"])
def test_an_awaited_enqueue_runs_async_jobs_and_their_follow_ups(app, note, loop, caller, is_open):
    @app.job(loop=loop)
    async def count(left: int) -> None:
        await (count.enqueue(left - 1) if left else note.enqueue("end"))

    async def check():
        await count.enqueue(2)
        assert note.ran == ["end"]
        await app.enqueue_many([note.prepare("a"), note.options(priority=1).prepare("b"), note.prepare("c")])
        assert note.ran == ["end", "b", "a", "c"]

    async def check_in_app():
        async with app.open():
            await check()
            with pytest.raises(RuntimeError, match="would block the app's event loop"):
                note.enqueue_sync("never")

    with app.testing(eager=True):
        run_on(caller, check_in_app if is_open else check)


@pytest.mark.parametrize("has_lifespan", [False, True])
def test_endpoints_run_the_jobs_of_their_entities(app, note, order, has_lifespan):
    api = FastAPI(lifespan=app.lifespan if has_lifespan else None)

    @app.job
    def place() -> None:
        order.ask_sync(Place())

    @api.post("/async")
    async def on_the_loop() -> int:
        await order.ask(Place())
        await place.enqueue()
        return len(note.ran)

    @api.post("/sync")
    def in_a_thread() -> int:
        order.ask_sync(Place())
        place.enqueue_sync()
        return len(note.ran)

    with freeze_time("2024-01-01"), app.testing(eager=True), TestClient(api) as client:
        assert [client.post("/async").json(), client.post("/sync").json()] == [4, 8]
    assert note.ran == ["charge", "ship"] * 4


def test_a_request_runs_the_jobs_of_its_turn_in_its_thread(app, note, order):
    with app.testing(eager=True):
        assert note.get_sync(order.ask_sync(Place())).state == "succeeded"
    assert (note.ran, note.threads) == (["charge", "ship"], [threading.current_thread()] * 2)


def test_the_outermost_enqueue_raises_a_failure_after_the_other_jobs_and_a_retry_waits(app, note):
    @app.job(backoff=Backoff(100, max=100))
    def flaky() -> None:
        if current_job().attempt == 1:
            raise KeyError("planned")
        note.ran.append("retry")

    @app.job
    def parent() -> None:
        flaky.enqueue_sync()
        note.ran.append("parent ends")

    with app.testing(eager=True) as jobs:
        with pytest.raises(KeyError, match="planned"):
            app.enqueue_many_sync([parent.prepare(), note.prepare("other")])
        assert (parent.list_sync()[0].state, flaky.list_sync()[0].state) == ("succeeded", "retrying")
        note.enqueue_sync("later")
        jobs.run(during=200)
    assert note.ran == ["parent ends", "other", "later", "retry"]


def test_delayed_and_paused_jobs_wait(app, note):
    with app.testing(eager=True) as jobs:
        note.options(delay=60).enqueue_sync("delayed")
        note.pause_sync()
        note.enqueue_sync("paused")
        assert note.ran == []
        note.resume_sync()
        assert note.ran == ["paused"]
        assert jobs.run(advance=60) == 1


@pytest.mark.parametrize("limit", [{"lock": "key"}, {"concurrency": 1}, {"global_concurrency": 1}])
def test_a_follow_up_that_must_not_overlap_runs_after_its_parent(app, limit):
    events, options = [], {name: value for name, value in limit.items() if name != "lock"}

    @app.job(**options)
    def step(number: int) -> None:
        if number < 2:
            step.options(lock=limit.get("lock")).enqueue_sync(number + 1)
        events.append(number)

    with app.testing(eager=True):
        step.options(lock=limit.get("lock")).enqueue_sync(0)
    assert events == [0, 1, 2]


@pytest.mark.system
def test_a_long_chain_needs_no_stack_and_an_endless_one_ends(app, monkeypatch):
    monkeypatch.setattr(_tester, "MAX_ATTEMPTS", 600)
    seen = []

    @app.job(concurrency=1000)
    def step(left: int) -> None:
        seen.append(left)
        if left:
            step.enqueue_sync(left - 1)

    with app.testing(eager=True):
        step.enqueue_sync(500)
        assert seen == [*range(500, -1, -1)]
        with pytest.raises(RuntimeError, match="keep enqueueing itself"):
            step.enqueue_sync(-1)


@pytest.mark.parametrize("concurrency", [1, 8])
def test_each_of_several_threads_returns_after_its_own_job(app, concurrency):
    ended = set()

    @app.job(concurrency=concurrency)
    def work(number: int) -> None:
        time.sleep(0.001)
        ended.add(number)

    def call(number):
        work.enqueue_sync(number)
        return number in ended

    with app.testing(eager=True), ThreadPoolExecutor(6) as threads:
        assert all(threads.map(call, range(60)))


def test_a_thread_of_a_job_can_enqueue(app, note):
    @app.job
    def parent() -> None:
        with ThreadPoolExecutor() as threads:
            threads.submit(note.enqueue_sync, "child").result()

    with app.testing(eager=True):
        parent.enqueue_sync()
    assert note.ran == ["child"]


def test_eager_is_checked(app):
    with pytest.raises(InvalidSetting, match="eager must be True or False"):
        app.testing(eager="no")


# -- results


def test_a_job_runs_only_the_job_that_it_waits_for_and_the_holder_of_its_key(app, note):
    @app.job
    def parent() -> None:
        note.enqueue_sync("unrelated")
        note.options(lock="key").enqueue_sync("holder")
        note.ran.append(f"got {note.result_sync(note.options(lock='key').enqueue_sync('awaited'))}")

    with app.testing() as jobs:
        parent.enqueue_sync()
        assert jobs.run() == 4
    assert note.ran == ["holder", "awaited", "got awaited", "unrelated"]


def test_the_failure_of_an_awaited_job_reaches_its_waiter_and_the_test(app, note):
    @app.job(retries=0)
    def fail() -> None:
        raise KeyError("planned")

    @app.job
    def parent() -> None:
        with pytest.raises(JobFailed):
            fail.result_sync(fail.enqueue_sync())

    with app.testing() as jobs:
        id = parent.enqueue_sync()
        with pytest.raises(KeyError, match="planned"):
            jobs.run()
        assert parent.get_sync(id).state == "succeeded"


def test_a_wait_for_a_result_times_out_on_the_clock_of_the_block(app, note):
    @app.job
    def parent() -> None:
        note.result_sync(note.options(delay=7200).enqueue_sync("late"), timeout=3600)

    with app.testing() as jobs:
        parent.enqueue_sync()
        with pytest.raises(trio.TooSlowError, match="it is scheduled"):
            jobs.run()
        jobs.run(during=3600, raises=False)
    assert note.ran == ["late"]


def test_a_job_that_waits_for_its_own_lock_key_times_out_as_in_production(app, note):
    @app.job
    def parent() -> None:
        note.result_sync(note.options(lock="key").enqueue_sync("child"), timeout=0.01)

    with app.testing() as jobs, pytest.raises(trio.TooSlowError):
        parent.options(lock="key").enqueue_sync()
        jobs.run()


def test_a_handler_waits_for_the_job_of_an_earlier_turn(app, note):
    @app.entity
    class Order(Entity[Place, str]):
        @handles(Place)
        async def place(self, msg):
            if self.state:
                return await note.result(self.state)
            self.state = self.enqueue(note, "charged")
            return "placed"

    with app.testing():
        assert [app.ref(Order, "1").ask_sync(Place()) for _ in range(2)] == ["placed", "charged"]


def test_a_handler_gets_job_failed_and_the_test_gets_the_error(app):
    @app.job(retries=0)
    def fail() -> None:
        raise KeyError("planned")

    @app.entity
    class Order(Entity[Place, int]):
        @handles(Place)
        async def place(self, msg):
            with pytest.raises(JobFailed):
                await fail.result(id)
            return "failed"

    with app.testing() as jobs:
        id = fail.enqueue_sync()
        assert app.ref(Order, "1").ask_sync(Place()) == "failed"
        with pytest.raises(KeyError, match="planned"):
            jobs.run()


def test_a_process_job_in_another_thread_fails_after_its_limit(app):
    @app.job(process=True, timeout=0.01)
    def slow() -> None:
        while not current_job().is_cancelled:
            time.sleep(0.001)

    with app.testing(eager=True), ThreadPoolExecutor() as threads, pytest.raises(TimeoutError, match="slow did not"):
        threads.submit(slow.enqueue_sync).result()
