"""Calls and streams in `wait_idle`, shutdowns, dumps and traces."""

import signal
from collections.abc import AsyncIterator

import pytest
import trio
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import actors
from actors import Actor, ActorStopped, Child, Mailbox, MailboxFull, batched, method, one_for_one, open_system
from actors.tracing import OpenTelemetryTracer

from ._runs import read_all


class Service(Actor):
    def __init__(self) -> None:
        self.done = []

    @method(concurrent=2)
    async def fetch(self, seconds: float) -> None:
        await trio.sleep(seconds)
        self.done.append(seconds)

    @method(concurrent=2, raises=KeyError)
    async def ticks(self, count: int, fails: bool = False) -> AsyncIterator[int]:
        for number in range(count):
            yield number
            await trio.sleep(1)
        if fails:
            raise KeyError

    @batched(10)
    async def write(self, rows: list[float]) -> None:
        await trio.sleep(rows[0])

    @method(concurrent=2)
    async def again(self) -> None:
        await trio.sleep(0.1)
        self.context.ref.tell(Service.again())


async def test_wait_idle_waits_for_calls_but_not_for_a_subscription(actor_system):
    service, began = await actor_system.spawn(Service), trio.current_time()
    async with service.stream(Service.ticks(1000)) as ticks:
        await anext(ticks)
        for _ in range(3):
            service.tell(Service.fetch(5))
        await actor_system.wait_idle()
        assert trio.current_time() - began == pytest.approx(10)


class Feed(Actor):
    @method(concurrent=2, shield=True)
    async def export(self) -> AsyncIterator[int]:
        for number in range(60):
            yield number
            await trio.sleep(1)

    @method(concurrent=2)
    async def follow(self) -> AsyncIterator[int]:
        while not self.context.stopping:
            yield 0
            await trio.sleep(1)


async def test_wait_idle_waits_for_a_shielded_stream_whose_consumer_has_left(actor_system):
    feed, began = await actor_system.spawn(Feed), trio.current_time()
    async with feed.stream(Feed.export()) as items:
        await anext(items)
    await actor_system.wait_idle()
    assert trio.current_time() - began == pytest.approx(60)


@pytest.mark.parametrize("is_sibling", [False, True])
async def test_a_stream_sees_the_shutdown_although_its_consumer_needs_its_actor(autojump_clock, is_sibling):
    class Follower(Actor):
        @method
        async def follow(self, feed: object) -> None:
            async with feed.stream(Feed.follow()) as items:
                async for _ in items:
                    pass

    async with open_system() as system:
        if is_sibling:
            supervisor = await system.supervise(one_for_one())
            feed, follower = await supervisor.start(Child(Feed)), await supervisor.start(Child(Follower))
        else:
            feed = await system.spawn(Feed)
            follower = await system.spawn(Follower, needs=[feed])
        follower.tell(Follower.follow(feed))
        await trio.sleep(1.5)
    assert trio.current_time() < 3
    assert system.report.is_healthy()


async def test_a_dump_shows_the_oldest_call_and_counts_the_others(actor_system):
    service = await actor_system.spawn(Service)
    for _ in range(5):
        service.tell(Service.fetch(2))
    await trio.sleep(1)
    (dump,) = actor_system.dump().actors
    assert (dump.state, dump.message, dump.queued, dump.age) == ("running", "Service.fetch and 1 more", 3, 1)
    assert [line for line in dump.stack if line.endswith("fetch")]
    assert not [line for line in dump.stack if "_calls" in line]
    for _ in range(3):
        service.tell(Service.write(0))
    await actor_system.wait_idle()
    (dump,) = actor_system.dump().actors
    assert (dump.state, dump.message, dump.handled) == ("idle", None, 8)


async def test_a_slow_stop_names_the_call(actor_system, caplog):
    service = await actor_system.spawn(Service)
    service.tell(Service.fetch(12))
    await trio.sleep(1)
    await service.stop()
    assert "stop() is waiting for the Service.fetch handler" in caplog.text


@pytest.mark.parametrize("message", [Service.fetch(1000), Service.write(1000)])
async def test_a_call_that_a_shutdown_cuts_short_is_reported(autojump_clock, message):
    async with open_system() as system:
        (await system.spawn(Service)).tell(message)
    assert not system.report.is_healthy()
    assert [(each.message, each.reason) for each in system.dead_letters.recent] == [(message, "killed")]


async def test_a_shutdown_ends_a_method_that_keeps_telling_itself(autojump_clock):
    async with open_system() as system:
        (await system.spawn(Service)).tell(Service.again())
    assert trio.current_time() < 10


async def test_a_shutdown_finishes_a_handlers_stream_and_cancels_an_endless_one_of_a_task(autojump_clock):
    class Reader(Actor):
        @method
        async def read(self, service: object) -> None:
            self.context.start_soon(read_all, service.stream(Service.ticks(10**6)))
            got.extend(await read_all(service.stream(Service.ticks(3))))

    got = []
    async with open_system() as system:
        (await system.spawn(Reader)).tell(Reader.read(await system.spawn(Service)))
        await trio.sleep(0.5)
    assert got == [0, 1, 2]
    assert system.report.is_healthy()
    assert trio.current_time() < 16


def test_a_shutdown_raises_in_the_stream_of_a_services_main_function():
    got = []

    async def serve(system):
        async with (await system.spawn(Service)).stream(Service.ticks(10**6)) as ticks:
            got.append(await anext(ticks))
            signal.raise_signal(signal.SIGTERM)
            with pytest.raises(ActorStopped):
                await anext(ticks)
            got.append("stopped")

    actors.run(serve, service=True)
    assert got == [0, "stopped"]


@pytest.fixture
def tracing():
    exporter, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    return OpenTelemetryTracer(provider), exporter


async def test_the_spans_of_a_stream_cover_all_of_it(autojump_clock, tracing):
    tracer, exporter = tracing
    async with open_system(tracer=tracer) as system:
        service = await system.spawn(Service)
        with pytest.raises(KeyError):
            async with service.stream(Service.ticks(3, fails=True)) as ticks:
                async for _ in ticks:
                    assert not exporter.get_finished_spans()
        await system.wait_idle()
        server, client = exporter.get_finished_spans()
        assert (server.kind.name, client.kind.name) == ("SERVER", "CLIENT")
        assert server.parent.span_id == client.context.span_id
        assert not client.status.is_ok

        exporter.clear()
        async with service.stream(Service.ticks(3)) as ticks:
            await anext(ticks)
        await system.wait_idle()
        assert [span.status.is_ok for span in exporter.get_finished_spans() if span.kind.name == "CLIENT"] == [True]


async def test_a_traced_stream_raises_a_refusal_on_entry(autojump_clock, tracing):
    async with open_system(tracer=tracing[0]) as system:
        service = await system.spawn(Service, mailbox=Mailbox(1, "reject"))
        service.tell(Service.write(5))
        await trio.sleep(1)
        service.tell(Service.write(5))
        with pytest.raises(MailboxFull):
            await service.stream(Service.ticks(1)).__aenter__()


async def test_each_concurrent_and_batched_ask_has_its_own_span(autojump_clock, tracing):
    tracer, exporter = tracing
    async with open_system(tracer=tracer) as system, trio.open_nursery() as nursery:
        service = await system.spawn(Service)
        for message in Service.fetch(1), Service.fetch(2), Service.write(1), Service.write(1):
            nursery.start_soon(service.ask, message)
    spans = exporter.get_finished_spans()
    clients = sorted(span.context.span_id for span in spans if span.kind.name == "CLIENT")
    assert sorted(span.parent.span_id for span in spans if span.kind.name == "SERVER") == clients
    assert len(clients) == 4
