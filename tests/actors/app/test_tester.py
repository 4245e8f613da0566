"""`App.testing` and `JobTester`."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import pytest
import trio
from fastapi import FastAPI
from fastapi.testclient import TestClient
from freezegun import freeze_time

from actors import Backoff, InvalidSetting, StartFailed, handles
from actors.app import App, EnqueueFailed, Retry, _tester, current_job
from actors.entities import Entity

from ._support import Get, Order


@pytest.fixture
def app(tmp_path):
    yield App("shop", f"sqlite:{tmp_path}/development.db")
    assert [*tmp_path.iterdir()] == []


@pytest.fixture
def note(app):
    @app.job
    def note(value: str) -> None:
        note.ran.append(value)

    note.ran = []
    return note


def test_calls_are_serialized_and_run_only_on_request_in_the_thread_of_the_test(app):
    tenant, events = ContextVar("tenant", default=None), []

    @app.around_attempt
    def hook(job):
        events.append((job.name, tenant.get(), threading.current_thread()))
        tenant.set("leaked")
        yield

    @app.job(keep_result=60, process=True)
    def price(order: Order) -> int:
        return order.quantity * 3

    with app.testing() as jobs, ThreadPoolExecutor() as threads:
        ids = [price.options(connection=object()).enqueue_sync(order := Order("tea", 2))]
        order.quantity = 5
        ids.append(threads.submit(price.enqueue_sync, order).result())
        with pytest.raises(TypeError, match="invalid argument"):
            price.enqueue_sync("tea")
        assert (price.get_sync(ids[0]).arguments, events) == ({"order": Order("tea", 2)}, [])
        assert jobs.run() == 2
        assert [*map(price.result_sync, ids)] == [6, 15]
    assert events == [("price", None, threading.current_thread())] * 2


def test_each_block_has_its_own_store(app, note):
    with app.testing() as outer:
        note.enqueue_sync("outer")
        with app.testing() as inner:
            assert note.list_sync() == []
            note.enqueue_sync("inner")
        outer.run()
    assert note.ran == ["outer"]
    with pytest.raises(RuntimeError, match="inside its own"):
        inner.run()


def test_options_and_follow_ups_apply(app, note):
    @app.job
    def parent() -> None:
        note.ran.append("parent")
        note.enqueue_sync("follow-up")

    with app.testing() as jobs:
        parent.enqueue_sync()
        app.enqueue_many_sync([note.options(unique=1).prepare("unique")] * 2)
        note.options(priority=1).enqueue_sync("urgent")
        note.cancel_sync(note.enqueue_sync("cancelled"))
        note.pause_sync()
        assert jobs.run() == 1
        note.resume_sync()
        jobs.run()
    assert note.ran == ["parent", "urgent", "unique", "follow-up"]


def test_time_passes_by_advance_and_by_a_frozen_clock(app, note):
    with freeze_time("2030-01-01") as clock, app.testing() as jobs:
        jobs.run(advance=timedelta(hours=1))
        note.options(at=datetime(2030, 1, 1, 2, tzinfo=UTC)).enqueue_sync("at")
        note.options(delay=60).enqueue_sync("delay")
        assert [jobs.run(59), jobs.run(1), jobs.run(3539)] == [0, 1, 0]
        clock.tick(1)
        jobs.run()
        with pytest.raises(InvalidSetting, match="advance"):
            jobs.run(-1)
    assert note.ran == ["delay", "at"]


def test_a_failure_is_raised_recorded_and_retried(app, note):
    @app.job(retries=2, backoff=Backoff(1000, max=1000))
    def fail() -> None:
        raise Retry(after=0) if current_job().attempt == 1 else KeyError(current_job().attempt)

    with app.testing() as jobs:
        job_id = fail.options(lock="key").enqueue_sync()
        note.options(lock="key").enqueue_sync("next")
        with pytest.raises(KeyError, match="2"):
            jobs.run()
        assert (fail.get_sync(job_id).state, jobs.run()) == ("retrying", 0)
        assert jobs.run(advance=2000, raises=False) == 2
        info = fail.get_sync(job_id)
    assert (info.state, info.attempts[-1].error, note.ran) == ("failed", "KeyError: 3", ["next"])


def test_neither_a_full_queue_nor_an_endless_job_hangs_a_test(app, monkeypatch):
    monkeypatch.setattr(_tester, "MAX_ATTEMPTS", 20)

    @app.job(capacity=2)
    def again() -> None:
        again.enqueue_sync()

    with app.testing() as jobs:
        again.enqueue_sync()
        with pytest.raises(RuntimeError, match="keep enqueueing itself"):
            jobs.run()
        again.enqueue_sync()
        with pytest.raises(EnqueueFailed, match="its queue is full"):
            again.enqueue_sync()


@pytest.mark.parametrize("caller", [None, trio, asyncio])
@pytest.mark.parametrize("library", [trio, asyncio])
def test_async_jobs_run_on_their_loop_with_their_timeout(app, note, library, caller):
    @app.job(loop=library.__name__)
    async def work() -> None:
        await library.sleep(0.001)
        await note.enqueue(current_job().name)

    @app.job(loop=library.__name__, timeout=0.01)
    async def hang() -> None:
        await library.sleep(100)

    def check():
        with app.testing() as jobs:
            work.enqueue_sync()
            assert (jobs.run(), note.ran) == (2, ["work"])
            hang.enqueue_sync()
            with pytest.raises(TimeoutError, match="hang did not finish"):
                jobs.run()

    async def main():
        check()

    {None: check, trio: lambda: trio.run(main), asyncio: lambda: asyncio.run(main())}[caller]()


def test_around_run_hooks_surround_the_jobs(app, note):
    @app.around_run
    async def pool():
        if note.ran:
            raise OSError("no pool")
        note.ran.append("open")
        yield
        note.ran.append("close")

    with app.testing() as jobs:
        note.enqueue_sync("job")
        jobs.run()
    assert note.ran == ["open", "job", "close"]
    with app.testing() as jobs, pytest.raises(StartFailed, match="no pool"):
        note.enqueue_sync("job")
        jobs.run()


@dataclass
class Expire:
    pass


@pytest.mark.parametrize("has_lifespan", [False, True])
def test_entities_and_their_reminders_enqueue_into_the_same_store(app, note, has_lifespan):
    @app.entity
    class Trial(Entity[Get | Expire, str]):
        @handles(Get)
        def start(self, msg: Get) -> str:
            self.remind("expire", Expire(), after=timedelta(days=30))
            return self.enqueue(note, "started")

        @handles(Expire)
        def expire(self, msg: Expire) -> None:
            self.enqueue(note, "expired")

    api = FastAPI(lifespan=app.lifespan if has_lifespan else None)

    @api.post("/")
    async def start() -> str:
        await note.enqueue("request")
        return await app.ref(Trial, "ada").ask(Get())

    with app.testing() as jobs, TestClient(api) as client:
        client.post("/").raise_for_status()
        assert note.ran == []
        jobs.run(advance=timedelta(days=29))
        assert note.ran == ["request", "started"]
        jobs.run(advance=timedelta(days=1))
        assert note.ran == ["request", "started", "expired"]
