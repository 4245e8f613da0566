"""Under `App.testing`, asyncio jobs share the event loop, and so the connection pool, of the endpoints under test."""

import asyncio
import sqlite3
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager, closing, nullcontext
from dataclasses import dataclass

import httpx2
import pytest
import uvloop
from fastapi import FastAPI
from fastapi.testclient import TestClient
from sqlalchemy import text
from sqlalchemy.ext.asyncio import create_async_engine

from actors import Actor, Request, aio, handles
from actors.app import App
from actors.app._testing._loop_control import PausedLoopRunner
from actors.entities import Entity

ENGINES = ["global", "disposed_by_hook", "created_by_hook"]


@dataclass
class Query(Request[int]):
    number: int


class Shop:
    """An endpoint and a job that both query PostgreSQL through one engine."""

    def __init__(self, url, engine, has_lifespan):
        url = url.replace("postgresql:", "postgresql+asyncpg:")
        self.app = app = App("shop", "embedded:", loop="asyncio")
        self.api = FastAPI(lifespan=app.lifespan if has_lifespan else None)
        self.engine = None if engine == "created_by_hook" else create_async_engine(url)
        self.shipped, self.hook_events = [], []

        async def database():
            self.engine = self.engine or create_async_engine(url)
            self.hook_events.append(await self.query(1) and "open")
            yield
            await self.engine.dispose()
            self.engine = None if engine == "created_by_hook" else self.engine
            self.hook_events.append("close")

        if engine != "global":
            app.around_run(database)

        @app.job
        async def ship(order: int) -> None:
            self.shipped.append(await self.query(order))

        @self.api.post("/orders/{order}")
        async def place(order: int) -> None:
            await ship.enqueue(order if self.engine is None else await self.query(order))

        @self.api.post("/blocking/{order}")
        def place_blocking(order: int) -> None:
            ship.enqueue_sync(order)

        self.ship = ship

    async def query(self, number):
        async with self.engine.connect() as connection:
            return await connection.scalar(text(f"SELECT {number}"))

    async def dispose(self):
        if self.engine is not None:
            await self.engine.dispose()

    def use(self, client, jobs):
        """Alternate between the endpoints and the job."""
        for path in "/orders/1", "/orders/2", "/blocking/3":
            client.post(path).raise_for_status()
            jobs.run()
        self.ship.enqueue_sync(4)
        jobs.run()

    def async_client(self):
        return httpx2.AsyncClient(transport=httpx2.ASGITransport(self.api), base_url="http://shop.test")

    def check(self, shipped, caplog):
        assert self.shipped == shipped
        assert self.hook_events == ["open", "close"] * (len(self.hook_events) // 2)
        assert not caplog.records


@pytest.fixture(params=ENGINES)
def new_shop(request, postgres):
    return lambda has_lifespan: Shop(postgres.url(), request.param, has_lifespan)


lifespans = pytest.mark.parametrize("has_lifespan", [False, True], ids=["no_lifespan", "lifespan"])
modes = pytest.mark.parametrize("eager", [False, True], ids=["run", "eager"])


@lifespans
@modes
def test_test_clients_inside_the_block(new_shop, has_lifespan, eager, caplog):
    shop = new_shop(has_lifespan)
    with shop.app.testing(eager=eager) as jobs:
        for _ in range(2):
            with TestClient(shop.api) as client:
                shop.use(client, jobs)
                client.portal.call(shop.dispose)
    shop.check([1, 2, 3, 4] * 2, caplog)


@lifespans
@modes
def test_a_test_client_that_outlasts_several_blocks(new_shop, has_lifespan, eager, caplog):
    shop = new_shop(has_lifespan)
    with TestClient(shop.api) as client:
        for _ in range(2):
            with shop.app.testing(eager=eager) as jobs:
                shop.ship.enqueue_sync(0)  # before any request has shown its loop
                jobs.run()
                shop.use(client, jobs)
        client.portal.call(shop.dispose)
    shop.check([0, 1, 2, 3, 4] * 2, caplog)
    assert not has_lifespan or len(shop.hook_events) <= 2


@pytest.mark.parametrize("call", ["direct", "thread", "eager"])
@pytest.mark.parametrize("block", ["in_test", "fixture_inside_loop", "fixture_outside_loop", "inside_lifespan"])
def test_an_async_test(new_shop, call, block, caplog):
    shop = new_shop(False)
    testing = shop.app.testing(eager=call == "eager")

    async def test(jobs):
        async with shop.app.lifespan() if block == "inside_lifespan" else nullcontext(), shop.async_client() as client:
            with testing if jobs is None else nullcontext(jobs) as jobs:
                for path in "/orders/1", "/orders/2", "/blocking/3":
                    (await client.post(path)).raise_for_status()
                    await asyncio.to_thread(jobs.run) if call == "thread" else jobs.run()
        await shop.dispose()

    with ExitStack() as stack:
        jobs = stack.enter_context(testing) if block == "fixture_outside_loop" else None
        runner = stack.enter_context(asyncio.Runner())
        jobs = stack.enter_context(testing) if block == "fixture_inside_loop" else jobs
        runner.run(test(jobs))
    shop.check([1, 2, 3], caplog)


@modes
def test_an_async_test_that_opens_the_app_after_a_job_has_run(new_shop, eager, caplog):
    shop = new_shop(False)

    async def test():
        with shop.app.testing(eager=eager) as jobs:
            await shop.ship.enqueue(1)
            jobs.run()
            async with shop.app.open(), shop.async_client() as client:
                await client.post("/orders/2")
                await asyncio.to_thread(jobs.run)
        await shop.dispose()

    asyncio.run(test())
    shop.check([1, 2], caplog)


def test_a_handler_shares_the_engine_through_call_asyncio(new_shop, caplog):
    shop = new_shop(False)

    @shop.app.entity
    class Report(Entity[Query, int]):
        @handles(Query)
        async def query(self, msg):
            return await aio.call_asyncio(shop.query(msg.number))

    async def test():
        with shop.app.testing() as jobs:
            refs = [shop.app.ref(Report, key) for key in "ab"]
            assert await asyncio.gather(*(ref.ask(Query(7)) for ref in refs)) == [7, 7]
            assert (refs[0].ask_sync(Query(8)), await shop.query(9)) == (8, 9)
            await shop.ship.enqueue(1)
            jobs.run()
        await shop.dispose()

    asyncio.run(test())
    shop.check([1], caplog)


@modes
@pytest.mark.parametrize("caller", ["sync_test", "threads", "other_loop", "test_client", "lifespan"])
def test_jobs_keep_their_engine_after_an_async_fixture_has_returned(new_shop, eager, caller, caplog):
    shop = new_shop(False)

    async def ship(order):
        await shop.ship.enqueue(order)
        jobs.run()

    with asyncio.Runner() as fixtures:
        with shop.app.testing(eager=eager) as jobs:
            fixtures.run(ship(1))
            if caller == "other_loop":
                asyncio.run(ship(2))
            elif caller == "test_client":
                with TestClient(shop.api) as client:
                    client.post("/blocking/2").raise_for_status()
            elif caller == "threads":
                with ThreadPoolExecutor(4) as threads:
                    list(threads.map(shop.ship.enqueue_sync, [2] * 4))
            else:
                with TestClient(FastAPI(lifespan=shop.app.lifespan)) if caller == "lifespan" else nullcontext():
                    pass
                shop.ship.enqueue_sync(2)
            jobs.run()
            fixtures.run(ship(3))
        fixtures.run(shop.dispose())
    shop.check([1, *[2] * (4 if caller == "threads" else 1), 3], caplog)


def test_an_entity_keeps_its_engine_when_a_test_client_follows_an_async_fixture(new_shop, caplog):
    shop = new_shop(False)

    @shop.app.entity
    class Report(Entity[Query, int]):
        @handles(Query)
        async def query(self, msg):
            return await aio.call_asyncio(shop.query(msg.number))

    @shop.api.get("/report")
    async def report() -> int:
        return await shop.app.ref(Report, "a").ask(Query(7))

    with asyncio.Runner() as fixtures:
        with shop.app.testing():
            assert fixtures.run(report()) == 7
            with TestClient(shop.api) as client:
                assert client.get("/report").json() == 7
            assert (asyncio.run(report()), fixtures.run(report())) == (7, 7)
        fixtures.run(shop.dispose())
    shop.check([], caplog)


# -- without a database


class Loops:
    """An app whose job records its event loop."""

    def __init__(self, **job_options):
        self.app, self.api, self.seen = App("shop", "embedded:", loop="asyncio"), FastAPI(), []

        @self.app.job(**job_options)
        async def work(follow_ups: int = 0) -> None:
            await asyncio.to_thread(self.seen.append, asyncio.get_running_loop())
            if follow_ups:
                await work.enqueue(follow_ups - 1)

        @self.api.post("/")
        async def enqueue() -> None:
            await work.enqueue()

        self.work = work


def test_jobs_keep_one_loop_if_each_request_has_its_own():
    loops = Loops()
    client = TestClient(loops.api)
    with loops.app.testing(eager=True):
        client.post("/")
        client.post("/")
        with TestClient(loops.api) as later:
            later.post("/")
    assert (len(loops.seen), len(set(loops.seen))) == (3, 1)


@pytest.mark.parametrize("blocker", ["client", "thread"])
def test_a_blocked_loop_is_not_given_a_job(monkeypatch, blocker):
    # Only the call of a client is recognized without a wait.
    monkeypatch.setattr("actors.app._testing._asyncio_loops.RESPONSE_TIMEOUT", 0.2 if blocker == "thread" else 3600)
    loops = Loops()

    async def test():
        with loops.app.testing(eager=True):
            loops.work.enqueue_sync()
            for _ in range(2):
                with ThreadPoolExecutor(1) as thread:
                    thread.submit(loops.work.enqueue_sync) if blocker == "thread" else TestClient(loops.api).post("/")
            loops.work.enqueue_sync()
            return [each is asyncio.get_running_loop() for each in loops.seen]

    assert asyncio.run(test()) == [True, False, False, True]


def test_waiting_calls_leave_the_threads_of_the_loop_to_the_jobs():
    loops = Loops(concurrency=100)

    async def test():
        with loops.app.testing(eager=True):
            await asyncio.gather(*(loops.work.enqueue() for _ in range(40)), loops.work.enqueue(12))

    asyncio.run(test())
    assert len(loops.seen) == 53


def test_tasks_of_the_test_may_make_blocking_calls_while_a_job_runs():
    loops = Loops(concurrency=1)

    async def enqueue():
        loops.work.enqueue_sync()

    async def test():
        with loops.app.testing(eager=True):
            async with asyncio.timeout(20):
                await asyncio.gather(enqueue(), enqueue(), enqueue())

    asyncio.run(test())
    assert len(loops.seen) == 3


@pytest.mark.parametrize("has_hook", [False, True])
def test_an_async_test_on_uvloop_can_run_jobs_in_every_way(has_hook):
    loops = Loops()
    if has_hook:
        loops.app.around_run(asynccontextmanager(lambda: one_yield()))

    async def one_yield():
        yield

    async def test():
        with loops.app.testing(eager=True):
            await loops.work.enqueue()
            loops.work.enqueue_sync()
            return [each is asyncio.get_running_loop() for each in loops.seen]

    assert uvloop.run(test()) == [not has_hook, False]


@pytest.mark.parametrize("error", [SystemExit, pytest.fail.Exception, TimeoutError])
def test_the_error_of_a_job_reaches_the_test_and_spares_the_loop(error):
    loops = Loops()

    @loops.app.job(timeout=0.05, retries=0)
    async def fail() -> None:
        await asyncio.sleep(60 if error is TimeoutError else 0)
        sys.exit() if error is SystemExit else pytest.fail("no")

    with TestClient(loops.api) as client, loops.app.testing() as jobs:
        fail.enqueue_sync()
        with pytest.raises(error):
            jobs.run()
        assert client.post("/").is_success


def in_test_client(loops, test):
    with TestClient(loops.api) as client:
        client.portal.call(test)


def on_unmanaged_loop(loops, test):
    with closing(asyncio.new_event_loop()) as loop:
        loop.run_until_complete(test())


@pytest.mark.parametrize("run", [in_test_client, on_unmanaged_loop, lambda _, test: asyncio.run(test())])
@pytest.mark.parametrize("fails", [False, True])
def test_a_hook_with_a_task_is_left_before_its_loop_ends(run, fails):
    loops, flushed = Loops(), []

    @loops.app.around_run
    async def flusher():
        queue = asyncio.Queue()
        task = asyncio.create_task(queue.get())
        yield
        queue.put_nowait("last")
        flushed.append(await task)
        if fails:
            raise ConnectionError

    with pytest.raises(ConnectionError) if fails else nullcontext(), loops.app.testing(eager=True):
        run(loops, loops.work.enqueue)
    assert (flushed, len(loops.seen)) == (["last"], 1)


@pytest.mark.parametrize("ends_first", ["block", "loop"])
def test_a_hook_stays_open_between_async_fixtures_and_their_test(ends_first):
    app, databases, saved = App("shop", "embedded:", loop="asyncio"), [], []

    @app.around_run
    async def database():
        with closing(sqlite3.connect(":memory:")) as connection:  # It also refuses other threads.
            connection.execute("CREATE TABLE orders (number)")
            databases.append(connection)
            yield
            saved.append(connection.execute("SELECT count(*) FROM orders").fetchone()[0])

    @app.job
    async def add() -> None:
        databases[-1].execute("INSERT INTO orders VALUES (1)")

    runner, block = asyncio.Runner(), app.testing(eager=True)
    outer, inner = (runner, block) if ends_first == "block" else (block, runner)
    with outer, inner:
        runner.run(add.enqueue())
        add.enqueue_sync()
        runner.run(add.enqueue())
    assert saved == [3]


def test_a_job_of_another_thread_can_wait_for_the_test_after_an_async_fixture(monkeypatch):
    monkeypatch.setattr("actors.app._testing._loop_control.HANDOVER_AFTER", 0.1)
    loops, started, released, calls = Loops(), asyncio.Event(), asyncio.Event(), []

    @loops.app.job
    async def begin() -> None:
        calls.append(thread.submit(poll.enqueue_sync))
        await started.wait()

    @loops.app.job(timeout=20, retries=0)
    async def poll() -> None:
        started.set()
        await released.wait()
        loops.seen.append(asyncio.get_running_loop())

    @loops.app.job
    async def release() -> None:
        released.set()

    with asyncio.Runner() as fixtures, loops.app.testing(eager=True), ThreadPoolExecutor(1) as thread:
        fixtures.run(loops.work.enqueue())
        begin.enqueue_sync()
        release.enqueue_sync()
        calls[0].result()
        assert loops.seen == [fixtures.get_loop()] * 2


@pytest.mark.parametrize("has_hook", [False, True], ids=["no_hook", "hook"])
def test_a_job_stays_in_one_thread_if_its_caller_is_slow_to_wait(monkeypatch, has_hook):
    loops, calls, threads, run_until = Loops(), [], [], PausedLoopRunner.run_until

    def run_late(*args):
        if threading.current_thread() is not threading.main_thread():
            time.sleep(0.3)  # Meanwhile `short` ends, and the main thread stops running the loop.
        return run_until(*args)

    async def hook():
        yield

    if has_hook:
        loops.app.around_run(hook)

    @loops.app.job
    async def short() -> None:
        calls.append(thread.submit(query.enqueue_sync))
        await asyncio.sleep(0.15)

    @loops.app.job
    async def query() -> None:
        threads.append(threading.get_ident())
        await asyncio.sleep(0.3)
        threads.append(threading.get_ident())

    monkeypatch.setattr(PausedLoopRunner, "run_until", run_late)
    with asyncio.Runner() as fixtures, loops.app.testing(eager=True), ThreadPoolExecutor(1) as thread:
        fixtures.run(loops.work.enqueue())
        short.enqueue_sync()
        calls[0].result(20)
    began_in, ended_in = threads
    assert began_in == ended_in


def test_two_apps_share_the_loop_of_an_async_fixture():
    first, second, started, calls = Loops(), Loops(), asyncio.Event(), []

    @first.app.job
    async def short() -> None:
        calls.append(thread.submit(long.enqueue_sync))
        await started.wait()

    @second.app.job
    async def long() -> None:
        started.set()
        await asyncio.sleep(0.1)
        second.seen.append(asyncio.get_running_loop())

    with ThreadPoolExecutor(1) as thread, asyncio.Runner() as fixtures:
        with first.app.testing(eager=True), second.app.testing(eager=True):
            fixtures.run(first.work.enqueue())
            fixtures.run(second.work.enqueue())
            short.enqueue_sync()
            calls[0].result(20)
        assert second.seen == [fixtures.get_loop()] * 2


def test_a_handler_finishes_its_asyncio_call_before_the_loop_of_a_test_closes(caplog):
    loops, started, saved = Loops(), asyncio.Event(), []

    async def save(number):
        started.set()
        saved.append(await asyncio.sleep(0.05, number))

    @loops.app.actor
    class Writer(Actor[int]):
        @handles(int)
        async def write(self, number):
            await aio.call_asyncio(save(number))

    async def test():
        for number in range(3):
            await loops.app.ref(Writer).send(number)
        await started.wait()

    with loops.app.testing():
        asyncio.run(test())
    assert (saved, caplog.messages) == ([0, 1, 2], [])


@pytest.mark.parametrize("kind", ["actor", "entity", "entity_with_hook"])
def test_many_tasks_can_be_the_first_to_use_the_app(kind):
    app = Loops().app

    class Echo(Actor[Query] if kind == "actor" else Entity[Query, int]):
        @handles(Query)
        def query(self, msg):
            return msg.number

    async def resource():
        yield await asyncio.sleep(0.01)

    app.actor(Echo) if kind == "actor" else app.entity(Echo)
    if kind == "entity_with_hook":
        app.around_run(resource)

    async def ask(number):
        return await (app.ref(Echo) if kind == "actor" else app.ref(Echo, "a")).ask(Query(number))

    async def test():
        with app.testing():
            return await asyncio.gather(*map(ask, range(300)))

    assert asyncio.run(test()) == list(range(300))


@pytest.mark.parametrize("is_blocking", [False, True])
def test_a_task_of_the_test_waits_for_a_starting_app_but_its_hook_does_not(is_blocking):
    app, is_starting, is_asking = Loops().app, asyncio.Event(), asyncio.Event()

    @app.entity
    class Echo(Entity[Query, int]):
        @handles(Query)
        def query(self, msg):
            return msg.number

    @app.around_run
    async def resource():
        with pytest.raises(RuntimeError, match="not started yet"):
            await app.ref(Echo, "a").ask(Query(0))
        is_starting.set()
        await is_asking.wait()
        yield

    async def ask_later():
        await is_starting.wait()
        is_asking.set()
        return app.ref(Echo, "a").ask_sync(Query(2)) if is_blocking else await app.ref(Echo, "a").ask(Query(2))

    async def test():
        with app.testing():
            return await asyncio.gather(app.ref(Echo, "a").ask(Query(1)), ask_later())

    assert asyncio.run(test()) == [1, 2]


def test_an_async_test_can_block_its_loop_with_a_lifespan_after_a_hook_has_started():
    loops, events = Loops(), []

    @loops.app.around_run
    async def resource():
        events.append("open")
        yield
        events.append("close")

    async def test():
        with loops.app.testing(eager=True):
            await loops.work.enqueue()
            with TestClient(FastAPI(lifespan=loops.app.lifespan)):
                loops.work.enqueue_sync()

    asyncio.run(test())
    assert (len(loops.seen), sorted(events)) == (2, ["close", "close", "open", "open"])


def test_an_actor_outlasts_a_test_client_although_the_app_has_a_hook():
    loops = Loops()

    @loops.app.around_run
    async def resource():
        yield

    @loops.app.actor
    class Total(Actor[Query]):
        total = 0

        @handles(Query)
        def add(self, msg):
            self.total += msg.number
            return self.total

    with loops.app.testing(eager=True):
        with TestClient(loops.api) as client:
            client.post("/")
            (ref := loops.app.ref(Total)).ask_sync(Query(1))
        loops.work.enqueue_sync()
        assert ref.ask_sync(Query(1)) == 2


def test_an_object_of_another_loop_gets_advice():
    app, other = App("shop", "embedded:", loop="asyncio"), asyncio.new_event_loop()

    @app.job(retries=0)
    async def work() -> None:
        await other.create_future()

    with app.testing(eager=True), pytest.raises(RuntimeError, match=r"share_loop=False.*NullPool"):
        work.enqueue_sync()
    other.close()
