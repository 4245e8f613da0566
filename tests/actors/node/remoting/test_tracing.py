"""Trace propagation and span parentage across nodes."""

from itertools import pairwise
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from actors import Actor, Request, handles
from actors.tracing import OpenTelemetryTracer
from tests.actors.node._pair import Ask, Note, Pair, Recorder, Return, open_pair


class Relay(Request[int]):
    """A request to send an ask and a tell to the actor that `a` looked up."""


class Relays(Actor[Relay]):
    """An actor between a local caller and a remote actor."""

    def __init__(self, there: Any) -> None:
        self.there = there

    @handles(Relay)
    async def relay(self, msg: Relay) -> int:
        answer: int = await self.there.ask(Ask(7))
        self.there.tell(Note(8))
        return answer


class Spans:
    """A tracer for each node, with one exporter."""

    def __init__(self) -> None:
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import SimpleSpanProcessor
        from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

        self._exporter = InMemorySpanExporter()
        provider = TracerProvider()
        provider.add_span_processor(SimpleSpanProcessor(self._exporter))
        self.tracer = OpenTelemetryTracer(provider)

    def ended(self) -> dict[str, Any]:
        """Spans by name and target."""
        return {
            f"{span.name} {(span.attributes or {})['tenure.target']}": span
            for span in self._exporter.get_finished_spans()
        }


@pytest.fixture
def spans() -> Spans:
    pytest.importorskip("opentelemetry.sdk", reason="opentelemetry-sdk comes with the extra `test`")
    return Spans()


async def relayed(pair: Pair, log: list[Any]) -> None:
    """Ask a local actor that sends an ask and a tell to a remote one."""
    pair.b.export(await pair.there.spawn(Recorder, log, name="far"), "far")
    near = await pair.here.spawn(Relays, await pair.find("far", Recorder), name="near")
    assert await near.ask(Relay()) == 7
    await trio.sleep(1)
    assert log == [7, 8]


async def test_trace_propagates_across_nodes(autojump_clock: MockClock, spans: Spans) -> None:
    async with open_pair(tracer=spans.tracer) as pair:
        await relayed(pair, [])
    found = spans.ended()
    for way in (
        ["ask Relay /near", "handle Relay /near", "ask Ask //b/far", "handle Ask /far"],
        ["handle Relay /near", "tell Note //b/far", "handle Note /far"],
    ):
        for above, below in pairwise(way):
            assert found[below].parent.span_id == found[above].context.span_id
    assert len({span.context.trace_id for span in found.values()}) == 1
    assert found["handle Ask /far"].parent.is_remote
    assert found["handle Ask /far"].attributes["tenure.asker"] == "//a/near"
    assert [found[f"handle {name} /far"].kind.name for name in ("Ask", "Note")] == ["SERVER", "CONSUMER"]


@pytest.mark.parametrize("traced", ["here", "there"])
async def test_node_without_tracer_interoperates(autojump_clock: MockClock, spans: Spans, traced: str) -> None:
    async with open_pair(**{f"{traced}_tracer": spans.tracer}) as pair:
        await relayed(pair, [])
    found = spans.ended()
    if traced == "here":
        assert set(found) == {"ask Relay /near", "handle Relay /near", "ask Ask //b/far", "tell Note //b/far"}
    else:
        assert set(found) == {"handle Ask /far"}
        assert found["handle Ask /far"].parent is None


async def test_trace_propagates_in_tell_to_sender(autojump_clock: MockClock, spans: Spans) -> None:
    class Teller(Recorder):
        @handles(Ask)
        def answer(self, msg: Ask) -> int:
            far.tell(Return(msg.n))
            return msg.n

    async with open_pair(tracer=spans.tracer) as pair:
        pair.b.export(await pair.there.spawn(Recorder, [], name="far"), "far")
        far = await pair.find("far", Recorder)
        log: list[Any] = []
        near = await pair.here.spawn(Teller, log, name="near")
        pair.a.export(near, "near", takes=[Note])
        await near.ask(Ask(3))
        await trio.sleep(1)
        assert log == [3]
    found = spans.ended()
    way = ["handle Ask /near", "tell Return //b/far", "handle Return /far", "tell Note //a/near", "handle Note /near"]
    for above, below in pairwise(way):
        assert found[below].parent.span_id == found[above].context.span_id


@pytest.mark.parametrize("traceparent", ["", "00", "no-hex-at-all", "00-12-34-56", "00-" + 32 * "é" + "-12-01"])
async def test_invalid_traceparent_is_not_sent(autojump_clock: MockClock, spans: Spans, traceparent: str) -> None:
    class Odd:
        """A third-party tracer."""

        async def traced(self, ask: Any, answer: Any, /) -> Any:
            ask.traceparent = traceparent
            return await answer

        def telling(self, told: Any, /) -> bool:
            told.traceparent = traceparent
            return True

        def handling(self, traced: Any, /) -> Any:
            return trio.CancelScope()

    async with open_pair(here_tracer=Odd(), there_tracer=spans.tracer) as pair:
        await relayed(pair, [])
    assert spans.ended()["handle Ask /far"].parent is None
