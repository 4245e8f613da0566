"""Servers under tracing, fault injection and simulation."""

import trio
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from actors import Actor, Call, method, open_system
from actors.net import listen
from actors.testing import FaultPlan, open_test_system, run_simulation
from actors.tracing import OpenTelemetryTracer
from tests.actors.net._clients import Echo, assert_served, connect, expect, read_all


class Store(Actor[Call["Store"]]):
    @method
    def get(self, key: bytes) -> bytes:
        return key


async def test_each_request_is_a_trace_of_its_own_that_includes_its_asks(autojump_clock):
    class Asking(Echo):
        async def received(self, line):
            await super().received(await store.ask(Store.get(line)))

    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    async with open_test_system(tracer=OpenTelemetryTracer(provider)) as system:
        store = await system.spawn(Store)
        with provider.get_tracer("test").start_as_current_span("setup"):
            client = connect(await listen(system, [], Asking, needs=[store]))
        await assert_served(client)
        await assert_served(client)
    traces = {}
    for span in exporter.get_finished_spans():
        traces.setdefault(span.context.trace_id, []).append(span.name)
    request = ["handle Store.get", "ask Store.get", "handle ClientInput", "ask ClientInput"]
    assert list(traces.values()) == [["setup"], request, request]


async def test_injected_duplicate_repeats_a_request_and_a_drop_closes_the_connection(system):
    client = connect(await listen(system, [], FaultPlan(0, duplicate=1, limit=1).wrap(Echo)))
    await client.send_all(b"one\ntwo\n")
    await expect(client, b"one\none\ntwo\n")
    client = connect(await listen(system, [], FaultPlan(0, drop=1).wrap(Echo)))
    await client.send_all(b"one\n")
    assert (await read_all(client), trio.current_time()) == (b"", 0)


def test_server_runs_on_a_simulated_network_and_replays(caplog):
    async def serve(refs):
        async with open_system() as system:
            await listen(system, 7000, Echo, refs, host="0.0.0.0", idle_timeout=20)
            await system.wait_stopped()

    async def chat(name, answered):
        async with await trio.open_tcp_stream("server", 7000) as stream:
            while True:
                await assert_served(stream)
                answered[name] = trio.current_time()
                await trio.sleep(5)

    async def test(simulation):
        refs, answered = [], {}
        await simulation.start_host("server", serve, refs)
        for name in ("lost", "staying"):
            await simulation.start_host(name, chat, name, answered)
            await trio.sleep(1)
        simulation.partition(["lost"], ["server", "staying"])
        await trio.sleep(40)
        assert [ref.alive for ref in refs] == [False, True]
        assert answered["staying"] > answered["lost"] + 35

    assert len(run_simulation(test, seeds=2)) == 2
