"""Calls, context managers and cancellation between asyncio and Trio."""

import asyncio
import contextlib
import inspect
import math
import random
import signal
import sys
import threading
from types import ModuleType

import anyio
import attrs
import pytest
import trio
import trio.testing
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from actors import Actor, ActorCrashed, ActorStopped, Child, NoReply, Request, aio, handles, one_for_one, open_system
from actors.mq import open_channels
from actors.tracing import OpenTelemetryTracer
from leases import ClaimLost, open_leases, open_store
from lifecycle import open_runtime

from ._loops import on_any_loop, on_asyncio


@attrs.frozen
class Run(Request[object]):
    fn: object


@attrs.frozen
class Inline(Request[object]):
    fn: object


class Runner(Actor[Run | Inline]):
    @handles(Inline)
    def execute_inline(self, msg):
        return msg.fn(self.context, msg)

    @handles(Run)
    async def execute(self, msg):
        return await msg.fn()


async def fail():
    raise KeyError("boom")


@on_any_loop
async def test_leaving_an_aio_system_drains_its_actors():
    handled = []

    async def work():
        handled.append(await aio.call_asyncio(asyncio.sleep(0.001, "done")))
        return len(handled)

    async with aio.open_system() as system:
        ref = await aio.call(system.spawn(Runner))
        assert await aio.call(ref.ask(Run(work))) == 1
        for _ in range(9):
            ref.tell(Run(work))
    assert handled == ["done"] * 10
    assert system.report.is_healthy()
    with pytest.raises(ActorStopped):
        await aio.call(ref.ask(Run(work)))


@on_any_loop
async def test_exceptions_propagate_between_asyncio_and_trio():
    with pytest.raises(KeyError, match="boom"):
        await aio.call(aio.call_asyncio(fail()))
    with pytest.raises(KeyError, match="boom"):
        async with aio.open_system() as system:
            ref = await aio.call(system.spawn(Runner))
            await fail()
    assert (await aio.call(ref.wait_stopped())).kind == "killed"


@on_any_loop
async def test_cancellation_propagates_between_asyncio_and_trio():
    started, cleaned = threading.Event(), []

    async def library():
        try:
            started.set()
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0.01)  # noqa: ASYNC102 (asyncio cancels only once)
            cleaned.append(True)

    async with aio.open_system() as system:
        ref = await aio.call(system.spawn(Runner))
        async with anyio.create_task_group() as group:
            group.start_soon(aio.call, ref.ask(Run(lambda: aio.call_asyncio(library()))))
            await anyio.to_thread.run_sync(started.wait)
            group.cancel_scope.cancel()
        await aio.call(ref.ask(Run(trio.lowlevel.checkpoint)))
        assert cleaned == [True]


@on_asyncio
async def test_timeout_waits_for_cleanup_and_does_not_hide_its_failure():
    async def work():
        try:
            await trio.sleep_forever()
        finally:
            with trio.CancelScope(shield=True):
                await trio.sleep(0.01)
                await fail()

    for fn, expected in ((trio.sleep_forever, TimeoutError), (work, KeyError)):
        with pytest.raises(expected):
            async with asyncio.timeout(0.01):
                await aio.call(fn())


@on_asyncio
async def test_actor_failure_cancels_the_asyncio_block():
    with pytest.RaisesGroup(KeyError):
        async with aio.open_system() as system, aio.enter(open_leases("embedded:")):
            (await aio.call(system.spawn(Runner))).tell(Run(fail))
            await asyncio.Event().wait()
    assert asyncio.current_task().cancelling() == 0


@on_asyncio
async def test_stopped_system_ends_the_block_without_an_error():
    async with aio.open_system() as system:
        system.drain()
        await asyncio.Event().wait()
    assert system.report.is_healthy()
    assert asyncio.current_task().cancelling() == 0


@on_asyncio
async def test_lost_claim_cancels_the_asyncio_block():
    async with aio.enter(open_leases("embedded:")) as leases:
        with pytest.raises(ClaimLost):
            async with aio.enter(leases.claim("leader")):
                (item,) = (await aio.call(leases.store.range("claims/"))).items
                await aio.call(leases.store.revoke(item.lease))
                await asyncio.Event().wait()


@on_asyncio
async def test_cancellation_at_every_step_leaves_nothing_running():
    opened = []

    async def use():
        async with aio.open_system() as system:
            opened.append(system)
            ref = await aio.call(system.spawn(Runner))
            await aio.call(ref.ask(Run(lambda: aio.call_asyncio(asyncio.sleep(0)))))

    for steps in range(60):
        task = asyncio.create_task(use())
        for _ in range(steps):
            await asyncio.sleep(0)
        was_running = task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
        assert task.cancelled() == was_running
        assert not trio.lowlevel.in_trio_run()
        assert asyncio.all_tasks() == {asyncio.current_task()}
    assert {system.report is not None for system in opened} == {True}


@on_asyncio
async def test_calls_overlap_the_start_and_exit_of_trio():
    async def use(seed):
        delays = random.Random(seed)
        for number in range(30):
            for _ in range(delays.randrange(30)):
                await asyncio.sleep(0)
            assert await aio.call(aio.call_asyncio(asyncio.sleep(0, number))) == number

    await asyncio.gather(use(1), use(2))


@on_any_loop
async def test_trace_continues_from_asyncio_through_an_actor_and_back():
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    tracer = provider.get_tracer("test")

    async def query():
        tracer.start_span("query").end()

    async with aio.open_system(tracer=OpenTelemetryTracer(provider)) as system:
        ref = await aio.call(system.spawn(Runner))
        with tracer.start_as_current_span("request") as request:
            await aio.call(ref.ask(Run(lambda: aio.call_asyncio(query()))))
            ref.tell(Run(lambda: aio.call_asyncio(query())))
    traces = [span.context.trace_id for span in exporter.get_finished_spans() if span.name == "query"]
    assert traces == [request.get_span_context().trace_id] * 2


@on_asyncio
async def test_asyncio_host_keeps_its_signals():
    loop, received = asyncio.get_running_loop(), asyncio.Event()
    signal.signal(signal.SIGINT, signal.default_int_handler)
    loop.add_signal_handler(signal.SIGTERM, received.set)
    async with aio.open_system():
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
        signal.raise_signal(signal.SIGTERM)
        await received.wait()
    loop.remove_signal_handler(signal.SIGTERM)


@on_any_loop
async def test_asyncio_calls_share_one_loop():
    async def current_loop():
        return asyncio.get_running_loop()

    assert await aio.call(aio.call_asyncio(current_loop())) is await aio.call_asyncio(current_loop())


@on_any_loop
async def test_foreign_cancellation_is_an_ordinary_error_on_trio():
    async def cancelled():
        raise asyncio.CancelledError

    with pytest.raises(RuntimeError, match="was cancelled"):
        await aio.call(aio.call_asyncio(cancelled()))


@on_any_loop
async def test_invalid_arguments_are_explained():
    for function in (aio.call, aio.call_asyncio):
        with pytest.raises(TypeError, match="takes a coroutine"):
            await function(fail)
    with pytest.raises(TypeError, match="yield"):
        aio.lifespan(fail)


@on_asyncio
async def test_trio_entry_points_name_the_asyncio_alternative():
    for manager in (
        open_system(),
        open_runtime(),
        open_channels("embedded:"),
        open_leases("embedded:"),
        open_store("embedded:"),
    ):
        with pytest.raises(RuntimeError, match=r"must run on Trio.*aio\.enter"):
            async with manager:
                pass


def test_typed_options_match_open_system():
    from actors.aio._system import _SystemOptions

    assert ["context", *_SystemOptions.__annotations__] == list(inspect.signature(open_system).parameters)


@on_any_loop
async def test_lifespan_drains_actors_before_closing_their_resources():
    events = []

    @contextlib.asynccontextmanager
    async def setup(system):
        async with open_channels("embedded:", system=system) as kv, kv.producer("jobs") as jobs:
            yield await system.spawn(Runner), jobs
        await trio.sleep(0.01)
        events.append("closed")

    async def work():
        await trio.sleep(0.01)
        await jobs.put(b"job")
        events.append("put")

    async with aio.lifespan(setup, stop_server=False)(None) as (ref, jobs):
        ref.tell(Run(work))
        ref.tell(Run(work))
    assert events == ["put", "put", "closed"]


@on_any_loop
async def test_lifespan_cleanup_has_a_timeout():
    @contextlib.asynccontextmanager
    async def setup(system):
        yield
        await trio.sleep_forever()

    with pytest.raises(TimeoutError, match="shutdown_within"):
        async with aio.lifespan(setup, stop_server=False, shutdown_within=0.1)(None):
            pass


@on_any_loop
async def test_inline_handler_can_use_its_context():
    def defer(context, msg):
        later = context.later(msg)
        seen = context.sender, context.deadline, trio.lowlevel.in_trio_task()

        async def reply_soon():
            context.send_after(0.001, Inline(lambda *_: later.set(seen)))

        context.send_after(0.001, Inline(lambda *_: None))
        context.start_soon(reply_soon)
        return later

    async with aio.open_system() as system:
        ref = await aio.call(system.spawn(Runner))
        await aio.call(trio.testing.wait_all_tasks_blocked())
        assert await aio.ask(ref, Inline(defer)) == (None, math.inf, trio.lowlevel.in_trio_task())
        with pytest.raises(NoReply):
            await aio.ask(ref, Inline(lambda context, msg: context.later(msg)))
        await aio.ask(ref, Inline(lambda context, _: context.stop()))
        assert (await aio.call(ref.wait_stopped())).kind != "failed"


@on_any_loop
async def test_ask_with_a_timeout():
    await check_ask_timeout(inline=True)
    await check_ask_timeout(inline=False)


async def check_ask_timeout(inline):
    pending = []
    never_answered = Inline(lambda context, msg: pending.append(context.later(msg)))
    async with aio.open_system() as system:
        ref = await aio.call(system.spawn(Runner, inline=inline))
        await aio.call(trio.testing.wait_all_tasks_blocked())
        with pytest.raises(trio.TooSlowError):
            await aio.ask(ref, never_answered, timeout=0)
        assert not pending
        with pytest.raises(trio.TooSlowError):
            await aio.ask(ref, never_answered, timeout=0.01)
        remaining = Inline(lambda context, _: context.deadline - trio.current_time())
        assert 3000 < await aio.ask(ref, remaining, timeout=3600) < 3601
        assert await aio.ask(ref, remaining) == math.inf


@on_any_loop
async def test_inline_ask_keeps_message_order_and_supervision():
    seen = []
    async with aio.open_system() as system:
        await aio.call(system.supervise(one_for_one(), Child(Runner, name="runner")))
        ref = system.find("runner", Runner)
        await aio.call(trio.testing.wait_all_tasks_blocked())
        with pytest.raises(ActorCrashed, match="ZeroDivisionError"):
            await aio.ask(ref, Inline(lambda *_: 1 / 0))
        assert await aio.ask(ref, Inline(lambda *_: ref.generation)) == 2
        ref.tell(Inline(lambda *_: seen.append("told")))
        assert await aio.ask(ref, Inline(lambda *_: list(seen))) == ["told"]


@on_asyncio
async def test_loop_of_inline_asks_can_time_out():
    async with aio.open_system() as system:
        ref = await aio.call(system.spawn(Runner))
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.01):
                while True:
                    await aio.ask(ref, Inline(lambda *_: None))


async def test_call_asyncio_works_after_an_import_of_trio_asyncio(monkeypatch):
    def new_event_loop():
        raise RuntimeError("You're within a Trio environment.")

    monkeypatch.setitem(sys.modules, "trio_asyncio", ModuleType("trio_asyncio"))
    monkeypatch.setattr(asyncio, "new_event_loop", new_event_loop)
    assert await aio.call_asyncio(asyncio.sleep(0, "result")) == "result"
