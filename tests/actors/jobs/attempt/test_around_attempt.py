"""`App.around_attempt`, for jobs in threads, on Trio and on asyncio."""

import asyncio
import threading
from contextlib import asynccontextmanager, contextmanager, suppress
from contextvars import ContextVar

import pytest
import trio

from actors import Backoff, DoNotRetry, InvalidSetting
from actors.app import App, Retry, current_job
from actors.mq import open_channels
from tests.actors.app._support import SIMULATED, failed_jobs, until

TENANT = ContextVar("tenant", default=None)

KINDS = ["def", "trio", "asyncio"]


@pytest.fixture
def store(tmp_path):
    return f"sqlite:{tmp_path}/app.db"


def job_of(app, kind, body, **options):
    """Register a job named `work` that calls `body`."""

    def in_thread():
        body()

    async def in_task():
        await (asyncio if kind == "asyncio" else trio).sleep(0)
        body()

    loop = "asyncio" if kind == "asyncio" else "trio"
    return app.job(name="work", loop=loop, backoff=Backoff(0.01), **options)(in_thread if kind == "def" else in_task)


def place():
    with suppress(RuntimeError):
        return asyncio.current_task()
    return trio.lowlevel.current_task() if trio.lowlevel.in_trio_task() else threading.current_thread()


async def errors_of_failed(store):
    async with open_channels(store, cluster="shop") as kv:
        with trio.fail_after(60):
            while not (letters := await kv.dead_letters("work")):  # noqa: ASYNC110
                await trio.sleep(0.02)
    return [each.fate.error for each in letters]


@pytest.mark.parametrize("kind", KINDS)
async def test_hooks_nest_in_the_thread_or_task_of_the_attempt(store, kind):
    app, events, places = App("shop", store), [], set()

    def note(event):
        events.append((event, TENANT.get()))
        places.add(place())

    work = job_of(app, kind, lambda: note("job"))

    @app.around_attempt
    @contextmanager
    def outer(job):
        assert job is current_job()
        token = TENANT.set(job.id)
        yield
        TENANT.reset(token)
        note("outer left")

    @app.around_attempt  # A bare generator function is accepted too.
    def inner(job):
        note("inner entered")
        yield
        note("inner left")

    async with app.open():
        id = await work.enqueue()
        await until(lambda: len(events) == 4)
    assert events == [("inner entered", id), ("job", id), ("inner left", id), ("outer left", None)]
    assert len(places) == 1


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize("kind", KINDS)
async def test_what_leaves_the_hooks_is_the_result(store, kind):
    app, seen, calls = App("shop", store), [], []

    def fail():
        calls.append(current_job().attempt)
        if len(seen) != 2:
            raise ConnectionError

    work = job_of(app, kind, fail)

    @app.around_attempt
    def decide(job):
        seen.append(job.attempt)
        if len(seen) == 1:
            raise ValueError("on entry")
        try:
            yield
        except ConnectionError as error:
            raise Retry(0, counts=False) if len(seen) == 3 else DoNotRetry("gave up") from error
        raise ValueError("on exit")

    async with app.open():
        await work.enqueue()
        assert await errors_of_failed(store) == ["DoNotRetry: gave up (caused by ConnectionError)"]
    assert (seen, calls) == ([1, 2, 3, 3], [2, 3, 3])


@pytest.mark.parametrize("kind", KINDS)
async def test_a_suppressed_error_is_a_success(store, kind, caplog):
    app, calls = App("shop", store), []
    work = job_of(app, kind, lambda: calls.append(1) or 1 / 0, retries=0)
    app.around_attempt(lambda job: suppress(ZeroDivisionError))
    async with app.open():
        await work.enqueue()
        await until(lambda: calls)
    assert not await failed_jobs(store, "work")
    assert "ZeroDivisionError" not in caplog.text


@pytest.mark.actor_system(unread_failures=TimeoutError)
@pytest.mark.parametrize("loop", ["trio", "asyncio"])
async def test_a_hook_sees_a_timeout_as_the_error_that_fails_the_attempt(store, loop):
    app, seen = App("shop", store, loop=loop), []

    @app.job(timeout=0.2, retries=0)
    async def work():
        if loop == "asyncio":
            await asyncio.sleep(1000)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.sleep_forever)

    @app.around_attempt
    def report(job):
        try:
            yield
        except Exception as error:
            seen.append(repr(error))
            raise

    async with app.open():
        await work.enqueue()
        assert await errors_of_failed(store) == ["TimeoutError: work did not finish within timeout=0.2 s"]
    assert seen == ["TimeoutError('work did not finish within timeout=0.2 s')"]


@pytest.mark.parametrize("loop", ["trio", "asyncio"])
@pytest.mark.parametrize("replacement", [None, DoNotRetry()])
async def test_a_hook_cannot_turn_the_cancellation_of_a_shutdown_into_a_result(store, loop, replacement):
    app, attempts = App("shop", store, loop=loop), []

    @app.job(timeout=1000)
    async def work():
        attempts.append(current_job().attempt)
        if len(attempts) == 1:
            await (asyncio if loop == "asyncio" else trio).sleep(1000)

    @app.around_attempt
    def swallow(job):
        try:
            yield
        except BaseException:
            if replacement is not None:
                raise replacement from None

    with trio.CancelScope() as scope:
        async with app.open():
            await work.enqueue()
            await until(lambda: attempts)
            scope.cancel()
            await trio.sleep_forever()
    async with open_channels(store, cluster="shop") as kv:
        assert (await kv.channel("work")).messages == 1
    async with app.open():
        await until(lambda: len(attempts) == 2)
    assert attempts == [1, 1]


@pytest.mark.actor_system(unread_failures=TypeError)
@pytest.mark.tenure_simulation(seeds=1)
@pytest.mark.parametrize("url", [SIMULATED, "etcd://store:2379"], ids=["table", "channels"])
async def test_a_hook_sees_an_argument_that_cannot_be_decoded(simulation, url):
    old, new, seen = App("shop", url), App("shop", url), []

    @old.job(name="work")
    async def enqueued(order: str): ...

    @new.job(retries=0)
    async def work(order: int): ...

    @new.around_attempt
    def report(job):
        try:
            yield
        except TypeError as error:
            seen.append(str(error))
            raise

    async with old.open(jobs="none"):
        await enqueued.enqueue("tea")
    async with new.open():
        await until(lambda: seen)
    assert "invalid stored argument 'order'" in seen[0]
    assert len(await failed_jobs(url, "work")) == 1


async def test_hooks_wrap_the_coroutine_that_a_def_returns(store):
    app, seen = App("shop", store), []

    async def later():
        seen.append(TENANT.get())

    work = app.job(name="work")(lambda: later())

    @app.around_attempt
    def tenant(job):
        TENANT.set("acme")
        yield

    async with app.open():
        await work.enqueue()
        await until(lambda: seen)
    assert seen == ["acme"]


@pytest.mark.actor_system(unread_failures=TypeError)
async def test_a_hook_that_returns_no_context_manager_fails_the_attempt_with_advice(store):
    app = App("shop", store)
    work = job_of(app, "def", lambda: None, retries=0)
    app.around_attempt(lambda job: None)
    async with app.open():
        await work.enqueue()
        (error,) = await errors_of_failed(store)
    assert "must return a context manager (got NoneType)" in error


def test_a_direct_call_skips_the_hooks():
    app = App("shop", "embedded:")
    app.around_attempt(lambda job: 1 / 0)
    assert app.job(name="work")(lambda: 5)() == 5


async def coroutine_hook(job): ...


async def generator_hook(job):
    yield


@pytest.mark.parametrize(
    ("hook", "text"),
    [
        (coroutine_hook, "is async"),
        (generator_hook, "is async"),
        (asynccontextmanager(generator_hook), "is async"),
        (contextmanager(lambda: (yield)), "takes one argument"),
        (suppress(OSError), "must be a function"),
    ],
)
def test_an_invalid_hook_is_refused_at_the_decorator(hook, text):
    with pytest.raises(InvalidSetting, match=text):
        App("shop", "embedded:").around_attempt(hook)
