"""Traces, log records and error reports of jobs, with the real OpenTelemetry and Sentry SDKs."""

import asyncio
import logging
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import dataclass

import pytest
import sentry_sdk
import trio
from opentelemetry import baggage, context, trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from sentry_sdk.integrations.dedupe import DedupeIntegration
from sentry_sdk.integrations.logging import LoggingIntegration
from sentry_sdk.transport import Transport

from actors import Backoff, InvalidSetting, handles
from actors.app import App, Retry, current_job
from actors.entities import Entity
from actors.tracing import OpenTelemetryTracer
from tests._subprocess import TIMEOUT
from tests.actors.jobs.attempt.test_around_attempt import KINDS, errors_of_failed, job_of

from ._support import SIMULATED, Get, failed_jobs, until


class Spans:
    def __init__(self):
        self.exporter, self.provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
        self.provider.add_span_processor(SimpleSpanProcessor(self.exporter))
        self.tracer = OpenTelemetryTracer(self.provider)
        self.start = self.provider.get_tracer("shop").start_as_current_span

    def named(self, name):
        return [each for each in self.exporter.get_finished_spans() if each.name == name]

    def ancestry(self, span):
        by_id = {each.context.span_id: each for each in self.exporter.get_finished_spans()}
        return [span.name, *(self.ancestry(by_id[span.parent.span_id]) if span.parent else [])]


@pytest.fixture
def spans():
    return Spans()


@pytest.fixture
def store(tmp_path):
    return f"sqlite:{tmp_path}/app.db"


@contextmanager
def with_baggage(**values):
    current = context.get_current()
    for name, value in values.items():
        current = baggage.set_baggage(name, value, current)
    token = context.attach(current)
    yield
    context.detach(token)


@pytest.mark.parametrize("kind", KINDS)
async def test_each_attempt_is_a_span_in_the_trace_of_the_enqueue(store, kind, spans):
    app, tenants = App("shop", store, tracer=spans.tracer), []

    def body():
        tenants.append(baggage.get_baggage("tenant"))
        if len(tenants) < 3:
            raise Retry(0, counts=False) if len(tenants) == 1 else ValueError("private")
        with spans.start("query"):
            pass

    work = job_of(app, kind, body)
    async with app.open():
        with with_baggage(tenant="acme é"), spans.start("request"):
            id = await work.enqueue()
        await until(lambda: len(spans.named("process work")) == 3)
    assert tenants == ["acme é"] * 3
    assert spans.ancestry(*spans.named("query")) == ["query", "process work", "send work", "request"]
    (send,), attempts = spans.named("send work"), spans.named("process work")
    assert (send.kind, attempts[0].kind) == (trace.SpanKind.PRODUCER, trace.SpanKind.CONSUMER)
    assert [each.status.is_ok for each in attempts] == [True, False, True]
    assert dict(attempts[1].attributes) == {
        "messaging.system.name": "tenure",
        "messaging.destination.name": "work",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.message.id": id,
        "tenure.attempt": 1,
        "error.type": "ValueError",
    }
    assert len(spans.exporter.get_finished_spans()) == 6  # The app's own actors add none.


async def test_enqueue_sync_without_a_running_app_and_after_the_span_has_ended(url, spans):
    app = App("shop", url, tracer=spans.tracer)
    work = job_of(app, "def", lambda: None)
    with spans.start("request") as request:
        pass
    with trace.use_span(request):
        await trio.to_thread.run_sync(work.enqueue_sync)
    async with app.open():
        await until(lambda: spans.named("process work"))
        await work.enqueue()
        await until(lambda: len(spans.named("process work")) == 2)
    traced, untraced = map(spans.ancestry, spans.named("process work"))
    assert (traced, untraced) == (["process work", "send work", "request"], ["process work"])


def shop_with_entity(url, spans):
    app = App("shop", url, tracer=spans.tracer)
    work = job_of(app, "trio", lambda: None)

    @app.entity
    class Cart(Entity[Get, list[str]]):
        @handles(Get)
        def get(self, msg):
            return self.enqueue(work)

    return app, Cart


@pytest.mark.parametrize("library", [trio, asyncio])
def test_the_trace_of_an_ask_continues_through_the_outbox(store, spans, library):
    app, cart = shop_with_entity(store, spans)

    async def main():
        async with app.open():
            with spans.start("request"):
                await app.ref(cart, "ada").ask(Get())
            while not spans.named("process work"):  # noqa: ASYNC110
                await library.sleep(0.01)

    trio.run(main) if library is trio else asyncio.run(main())
    expected = ["process work", "send work", "handle Get", "ask Get", "request"]
    assert spans.ancestry(*spans.named("process work")) == expected


@pytest.mark.tenure_simulation(seeds=1)
@pytest.mark.parametrize("url", [SIMULATED, "etcd://store:2379"], ids=["table", "channels"])
async def test_headers_are_bounded_and_survive_a_snooze(simulation, url):
    class Verbose:
        async def traced(self, ask, answer):
            return await answer

        def telling(self, told):
            told.traceparent, told.tracestate = f"00-{'a' * 32}-{'b' * 16}-01", "a=é,b=1"
            told.baggage = ",".join([f"{key}={'x' * 3000}" for key in "abcd"] + ["tenant=acme"])

        @contextmanager
        def handling(self, traced):
            seen.append((traced.message.id, traced.tracestate, [each[0] for each in traced.baggage.split(",")]))
            yield

    app, seen = App("shop", url, tracer=Verbose()), []

    @app.job
    async def work():
        if len(seen) == 1:
            raise Retry(1, counts=False)

    async with app.open():
        id = await work.enqueue()
        await until(lambda: len(seen) == 2)
    assert seen == [(id, "b=1", ["a", "b", "t"])] * 2


@pytest.mark.actor_system(unread_failures=ArithmeticError)
async def test_a_tracer_does_not_change_the_result_of_a_job(store, spans, monkeypatch, caplog):
    @dataclass(frozen=True)
    class Declined(ArithmeticError):
        code: int

    def decline():
        raise Declined(51)

    app = App("shop", store, tracer=spans.tracer)
    work = job_of(app, "def", decline, retries=0)
    monkeypatch.setattr(spans.tracer, "telling", lambda told: 1 / 0)
    with spans.start("request"):
        await work.enqueue()
    monkeypatch.undo()
    async with app.open():
        (error,) = await errors_of_failed(store)
    assert "Declined: 51" in error
    assert caplog.text.count("The tracer raised an error") == 1


@pytest.mark.parametrize("tracer", [True, "otel", TracerProvider(shutdown_on_exit=False), OpenTelemetryTracer])
def test_an_invalid_tracer_is_refused(tracer):
    with pytest.raises(InvalidSetting, match="tracer must be 'auto', None, or an actors"):
        App("shop", tracer=tracer)


LATE_PROVIDER = """
import sys, trio
from actors.app import App

async def main():
    app, quiet = App("shop", "embedded:"), App("quiet", "embedded:", tracer=None)
    send, receive = trio.open_memory_channel(1)

    async def work():
        await send.send(None)

    async def run(job):
        await job.enqueue()
        await receive.receive()

    traced, untraced = app.job(work), quiet.job(name="untraced")(work)
    async with app.open(), quiet.open():
        await run(traced)
        assert not [name for name in sys.modules if name.startswith("opentelemetry")]
        from opentelemetry import trace
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor
        await run(traced)
        trace.set_tracer_provider(provider := TracerProvider())
        provider.add_span_processor(SimpleSpanProcessor(ConsoleSpanExporter(formatter=lambda span: span.name + ";")))
        with trace.get_tracer("shop").start_as_current_span("request"):
            await run(traced)
            await run(untraced)

trio.run(main)
"""


@pytest.mark.system
def test_tracing_starts_when_the_application_sets_a_provider():
    done = subprocess.run([sys.executable, "-c", LATE_PROVIDER], capture_output=True, text=True, timeout=TIMEOUT)
    assert (done.returncode, done.stdout) == (0, "send work;process work;request;"), done.stderr


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize("kind", KINDS)
async def test_log_records_carry_the_job_unless_the_application_has_set_the_fields(store, kind, caplog):
    app, log, factory = App("shop", store), logging.getLogger("shop.mail"), logging.getLogRecordFactory()

    def body():
        log.warning("plain")
        log.warning("own", extra={"job": "cook", "attempt": 7})
        raise ValueError

    def own_factory(*args, **kwargs):
        record = logging.LogRecord(*args, **kwargs)
        record.tenant = "acme"
        return record

    work = job_of(app, kind, body, retries=0)
    logging.setLogRecordFactory(own_factory)
    try:
        async with app.open():
            id = await work.enqueue()
            await errors_of_failed(store)
            log.warning("outside")
    finally:
        logging.setLogRecordFactory(factory)
    formatter = logging.Formatter(
        "%(levelname)s %(job)s %(job_id)s %(attempt)s %(tenant)s", defaults=dict.fromkeys(["job", "job_id", "attempt"])
    )
    assert [formatter.formatMessage(each) for each in caplog.records if each.name in (log.name, "tenure.actors")] == [
        f"WARNING work {id} 1 acme",
        f"WARNING cook {id} 7 acme",
        f"ERROR work {id} 1 acme",
        "WARNING None None None acme",
    ]


@pytest.fixture
def sentry_events():
    events = []

    class InMemory(Transport):
        def capture_envelope(self, envelope):
            events.extend(filter(None, [envelope.get_event()]))

    integrations = [LoggingIntegration(event_level=logging.ERROR), DedupeIntegration()]
    sentry_sdk.init(transport=InMemory(), default_integrations=False, integrations=integrations)
    yield events
    sentry_sdk.get_client().close()  # Its threads use the global `random`, which fails later Hypothesis tests.
    sentry_sdk.get_global_scope().set_client(None)


@pytest.mark.actor_system(unread_failures=(KeyError, TimeoutError, ValueError))
@pytest.mark.parametrize("kind", KINDS)
async def test_sentry_gets_one_event_for_each_failure(store, kind, sentry_events):
    app, calls = App("shop", store, loop="asyncio" if kind == "asyncio" else "trio"), []

    def body():
        calls.append(current_job())
        raise [Retry(0, counts=False), Retry(0), ValueError(), KeyError()][len(calls) - 1]

    work = job_of(app, kind, body, retries=2)

    @app.job(timeout=0.05, retries=0, backoff=Backoff(0.01))
    async def slow():
        await (asyncio if kind == "asyncio" else trio).sleep(1000)

    @app.around_attempt
    def report(job):
        with sentry_sdk.isolation_scope() as scope:
            scope.set_tag("job", job.name)
            try:
                yield
            except Retry:
                raise
            except Exception as error:
                scope.capture_exception(error)
                raise

    async with app.open():
        await work.enqueue()
        await errors_of_failed(store)
        await slow.enqueue()
        await until(lambda: len(sentry_events) >= 3)
    assert len(await failed_jobs(store, "slow")) == 1
    found = [(each["exception"]["values"][-1]["type"], each.get("tags", {}).get("job")) for each in sentry_events]
    assert found == [("ValueError", "work"), ("KeyError", "work"), ("TimeoutError", "slow")]
