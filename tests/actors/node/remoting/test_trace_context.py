"""Trace context and baggage follow the message, locally and across nodes, and never come from the spawner."""

from contextlib import contextmanager

import attrs
import pytest
from opentelemetry import baggage, context, trace
from opentelemetry.sdk.trace import TracerProvider

from actors import Actor, Inbox, Request, handles
from actors.testing import eventually
from actors.tracing import OpenTelemetryTracer
from tests.actors.node._pair import open_pair


@attrs.frozen
class Record(Request[None]):
    data: bytes = b""


def current():
    span = trace.get_current_span().get_span_context()
    return baggage.get_baggage("tenant"), span.trace_id, span.trace_state.get("vendor")


async def function_actor(inbox: Inbox[Record], seen):
    async for msg in inbox:
        seen.append(current())
        inbox.reply(msg, None)


class HandlerActor(Actor[Record]):
    def __init__(self, seen):
        self.seen = seen

    @handles(Record)
    def record(self, msg: Record) -> None:
        self.seen.append(current())


class LoopActor(HandlerActor):
    async def __call__(self, inbox):
        await function_actor(inbox, self.seen)


@contextmanager
def request(tenant, trace_id=0):
    span = trace.SpanContext(trace_id, 1, True, trace_state=trace.TraceState([("vendor", "x")]))
    parent = trace.set_span_in_context(trace.NonRecordingSpan(span)) if trace_id else None
    token = context.attach(baggage.set_baggage("tenant", tenant, parent))
    try:
        yield
    finally:
        context.detach(token)


@pytest.mark.parametrize("remote", [False, True])
@pytest.mark.parametrize("body", [function_actor, HandlerActor, LoopActor])
async def test_trace_context_and_baggage_follow_the_message(body, remote, autojump_clock):
    seen = []
    async with open_pair(tracer=OpenTelemetryTracer(TracerProvider())) as pair:
        with request("spawner", 1):
            ref = await pair.there.spawn(body, seen)
        if remote:
            pair.b.export(ref, "recorder")
            ref = await pair.find("recorder", body)
        with request("asker", 2):
            await ref.ask(Record())
        with request("no span, ü"):
            ref.tell(Record())
        ref.tell(Record())
        with request("larger than the send queue", 3):
            await ref.send(Record(bytes(5 << 20)))
        await eventually(lambda: len(seen) == 4, within=60)
    assert seen == [("asker", 2, "x"), ("no span, ü", 0, None), (None, 0, None), ("larger than the send queue", 3, "x")]


async def test_actor_does_not_inherit_the_spawners_trace_without_a_tracer(autojump_clock):
    seen = []
    async with open_pair(plugged=False) as pair:
        with request("spawner", 1):
            ref = await pair.here.spawn(HandlerActor, seen)
            assert current() == ("spawner", 1, "x")
        await ref.ask(Record())
    assert seen == [(None, 0, None)]
