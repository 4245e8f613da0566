"""Each unit of work starts from a fresh copy of its worker's context variables."""

import decimal
import logging
from contextvars import ContextVar
from functools import partial

import attrs
import pytest
import structlog
import trio
from asgiref.local import Local
from opentelemetry import context as otel_context, trace

from actors import Backoff, Request, aio, handles, open_system
from actors.app import App, current_job
from actors.entities import Entity, open_entities
from lifecycle import FixedDelay, LanePolicy, Schedule, ScheduleControl
from tests.actors.aio._loops import on_any_loop
from tests.actors.app._support import until
from tests.actors.workers.conftest import never_suspended, queue, virtual_time

__all__ = ["never_suspended", "queue", "virtual_time"]

TENANT = ContextVar("tenant", default="unset")
ACTIVE = Local()  # where Django keeps the active language and time zone
CLEAN = ("startup", 20, {}, False, None)


def start_up():
    TENANT.set("startup")
    decimal.setcontext(decimal.Context(prec=20))


def state():
    has_span, bound = trace.get_current_span().get_span_context().is_valid, structlog.contextvars.get_contextvars()
    return TENANT.get(), decimal.getcontext().prec, bound, has_span, getattr(ACTIVE, "language", None)


def work():
    """Return the state, and change all of it without cleaning up."""
    found = state()
    TENANT.set("acme")
    decimal.getcontext().prec = 3
    structlog.contextvars.bind_contextvars(order=1)
    otel_context.attach(trace.set_span_in_context(trace.NonRecordingSpan(trace.SpanContext(1, 1, is_remote=False))))
    ACTIVE.language = "de"
    return found


@on_any_loop
async def test_jobs_and_their_retries_start_clean():
    app, seen = App("shop", "embedded:"), []

    def in_thread() -> None:
        seen.append(work())
        if current_job().attempt == 1:
            raise LookupError

    async def on_loop() -> None:
        in_thread()

    options = {"concurrency": 1, "backoff": Backoff(0.001)}
    jobs = [app.job(name=loop, loop=loop, **options)(on_loop) for loop in ("trio", "asyncio")]
    jobs.append(app.job(**options)(in_thread))
    start_up()
    async with app.open():
        TENANT.set("request")
        for job in jobs * 2:
            await job.enqueue()
        await aio.call(until(lambda: len(seen) == 12))
    assert seen == [CLEAN] * 12
    assert state()[1:] == CLEAN[1:]


async def test_cron_ticks_start_clean(autojump_clock):
    app, seen = App("shop", "embedded:"), []

    @app.cron("* * * * *")
    async def report() -> None:
        seen.append(work())

    start_up()
    async with app.open():
        await trio.sleep(130)
    assert seen[:2] == [CLEAN] * 2


@pytest.mark.actor_system(unread_failures=TimeoutError)
async def test_handler_keeps_its_variables_to_its_end_and_no_longer(queue):
    seen = []

    async def in_reentrant_call():
        return TENANT.get()

    def in_thread():
        TENANT.set(f"thread of {TENANT.get()}")
        return trio.from_thread.run(in_reentrant_call)

    async def handle(job):
        seen.append(work())
        seen.append((await trio.to_thread.run_sync(in_thread), TENANT.get()))
        await trio.sleep_forever()

    await queue.put("a", "b")
    start_up()
    await queue.start(handle, timeout=5, max_deliveries=1)
    await until(lambda: len(seen) == 4, within=1e6)
    assert seen == [CLEAN, ("thread of acme", "acme")] * 2


@pytest.mark.actor_system(unread_failures=LookupError)
@pytest.mark.parametrize("is_async", [True, False], ids=["async", "def"])
async def test_failure_is_logged_with_the_variables_of_its_job(queue, caplog, is_async):
    def handle(job):
        work()
        raise LookupError

    async def handle_async(job):
        handle(job)

    def add_tenant(record):
        record.tenant = TENANT.get()
        return True

    caplog.handler.addFilter(add_tenant)
    try:
        await queue.put("a")
        await queue.start(handle_async if is_async else handle, max_deliveries=1)
        await until(lambda: "LookupError" in caplog.text, within=1e6)
    finally:
        caplog.handler.removeFilter(add_tenant)
    assert [record.tenant for record in caplog.records if record.levelno == logging.ERROR] == ["acme"]


@attrs.frozen
class Plain(Request[None]):
    pass


@attrs.frozen
class Awaiting(Request[None]):
    pass


@attrs.define
class Nothing:
    pass


class Cart(Entity[Plain | Awaiting, Nothing]):
    def __init__(self, seen):
        self.seen = seen

    @handles(Plain)
    def plain(self, msg):
        self.seen.append(work())

    @handles(Awaiting)
    async def awaiting(self, msg):
        await trio.lowlevel.checkpoint()
        self.seen.append(work())


@pytest.mark.parametrize("precision", [20, decimal.DefaultContext.prec])
async def test_turns_see_neither_their_caller_nor_an_earlier_turn(autojump_clock, precision):
    seen, clean = [], ("startup", precision, *CLEAN[2:])
    start_up()
    decimal.getcontext().prec = precision
    async with open_system() as system, open_entities(system, partial(Cart, seen), store="embedded:") as entities:
        TENANT.set("request")
        for key in "ab":
            for message in Plain(), Plain(), Awaiting(), Awaiting(), Plain():
                await entities.ref(Cart, key).ask(message)
    assert seen == [clean] * 10
    assert state() == ("request", *clean[1:])


async def test_scheduled_runs_start_clean(autojump_clock):
    seen = []

    async def job():
        seen.append(work())
        return ScheduleControl.STOP if len(seen) == 2 else None

    start_up()
    await Schedule("report", job, FixedDelay(1)).run()
    assert [*seen, state()] == [CLEAN] * 3


@on_any_loop
async def test_calls_between_the_loops_change_nothing_for_their_caller():
    async def call():
        return work()

    async def on_trio():
        return [await aio.call_asyncio(call()), await aio.call_asyncio(call()), state()]

    start_up()
    assert await aio.call(on_trio()) == [CLEAN] * 3
    if not trio.lowlevel.in_trio_task():
        assert [await aio.call(call()), await aio.call(call()), state()] == [CLEAN] * 3


async def test_lane_calls_and_dedicated_threads_start_clean():
    start_up()
    async with open_system() as system:
        lane = system.service.lanes.isolated("disk", LanePolicy(max_concurrency=1))
        assert [await lane.run(work), await lane.run(work)] == [CLEAN] * 2
        assert await system.service.lanes.start_thread(lambda _: work(), name="loop").join() == CLEAN
    assert state() == CLEAN


async def test_call_in_a_worker_process_sees_only_what_its_module_has_set(tmp_path, monkeypatch):
    source = """import contextvars, decimal
tenant = contextvars.ContextVar("tenant")
if "pytest" not in __import__("sys").modules:
    tenant.set("import")
    decimal.getcontext().prec = 20
def work():
    found = tenant.get(), decimal.getcontext().prec
    tenant.set("acme")
    decimal.getcontext().prec = 3
    return found
"""
    (tmp_path / "worker_with_variables.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    function = __import__("worker_with_variables").work
    async with open_system() as system:
        pool = system.service.lanes.processes("math", LanePolicy(max_concurrency=1))
        assert [await pool.run(function), await pool.run(function)] == [("import", 20)] * 2
