"""OpenTelemetry context in entity handlers."""

from contextlib import asynccontextmanager
from functools import partial

import attrs
import pytest
import trio
from opentelemetry import baggage, context, trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from actors import Request, handles, one_for_one, open_system
from actors.entities import Entity, EntitySettings, MemoryEntityStore, open_entities
from actors.node import Cluster, Node, NodeSettings
from actors.tracing import OpenTelemetryTracer
from leases import Leases, MemoryStore

from ._journal import Journal, Lines, Script


@attrs.frozen
class Inspect(Request[tuple[str, str, str | None]]):
    """The reply is the handler's node, span ID and `tenant` baggage."""


class Probe(Entity[Inspect, Lines]):
    def __init__(self, node):
        self.node = node

    @handles(Inspect)
    def inspect(self, msg):
        return self.node, hex(trace.get_current_span().get_span_context().span_id), baggage.get_baggage("tenant")


@pytest.fixture
def spans():
    return InMemorySpanExporter()


@pytest.fixture
def provider(spans):
    provider = TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(spans))
    return provider


async def test_trace_and_baggage_reach_local_and_remote_handlers(provider, spans, monkeypatch):
    monkeypatch.setattr("actors.entities._hosts._ownership.SETTLING_TIME", 0)
    store, coordination = MemoryEntityStore(), MemoryStore()

    @asynccontextmanager
    async def node(name):
        async with open_system(name=name, tracer=OpenTelemetryTracer(provider)) as system:
            settings = NodeSettings(name, listen=["tcp://127.0.0.1:0"], token="x" * 16)
            cluster = Cluster(Node(settings), Leases(coordination), ttl=120)
            await system.supervise(one_for_one(), *cluster.children())
            async with open_entities(
                system, partial(Probe, name), store=store, cluster=cluster, settings=EntitySettings(partitions=16)
            ) as entities:
                yield entities

    async def check(ref, tenant):
        token = context.attach(baggage.set_baggage("tenant", tenant))
        try:
            with provider.get_tracer("test").start_as_current_span("request") as root:
                owner, span_id, seen_tenant = await ref.ask(Inspect())
        finally:
            context.detach(token)
        by_id = {span.context.span_id: span for span in spans.get_finished_spans()}
        handle = by_id[int(span_id, 16)]
        ask = by_id[handle.parent.span_id]
        assert (handle.name, ask.name, seen_tenant) == ("handle Inspect", "ask Inspect", tenant)
        assert (ask.parent.span_id, handle.context.trace_id) == (root.context.span_id, root.context.trace_id)
        return owner

    async with node("here") as entities, node("there"):
        owners = set()
        with trio.fail_after(100):
            while owners != {"here", "there"}:
                # The second request must not see the context of the one that activated the entity.
                owners = {await check(entities.ref(Probe, str(key)), tenant) for key in range(40) for tenant in "ab"}


async def test_nested_ask_joins_the_trace(provider, spans):
    async with (
        open_system(tracer=OpenTelemetryTracer(provider)) as system,
        open_entities(system, Journal, store="embedded:") as entities,
    ):
        spans.clear()
        await entities.ref(Journal, "a").ask(Script(ask=("b",)))
        finished = spans.get_finished_spans()
    assert [span.name for span in finished] == ["handle Script", "ask Script"] * 2
    assert len({span.context.trace_id for span in finished}) == 1
    assert {span.attributes["tenure.target"] for span in finished} == {"Journal"}
