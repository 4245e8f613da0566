"""The metrics and diagnostics HTTP endpoints."""

import trio
from prometheus_client import CollectorRegistry, Gauge, generate_latest

from lifecycle import DiagnosticsSampler, RuntimeMetrics, ServiceLifecycle, metrics_page, open_runtime
from tests.transport.http._client import ask
from transport import HttpServer


async def test_metrics_and_diagnostics_are_read_over_http() -> None:
    async with open_runtime() as context:
        sampler = DiagnosticsSampler(context)
        pages = {"/metrics": RuntimeMetrics(sampler.sample).page, "/diagnostics": sampler.page}
        surface = HttpServer(pages=pages)
        service = ServiceLifecycle()
        await service.start(context, surface)
        metrics = await ask(surface, "GET", "/metrics")
        assert metrics.status == 200
        assert metrics.headers["content-type"].startswith("text/plain; version=")
        assert b"tenure_runtime_ready 1.0" in metrics.body
        found = (await ask(surface, "GET", "/diagnostics")).json
        assert found["redacted"] is True
        assert (await ask(surface, "POST", "/diagnostics")).status == 405


async def test_other_tasks_run_during_a_scrape(nursery):
    async def count_turns():
        while True:
            turns.inc()
            await trio.lowlevel.checkpoint()

    registry = CollectorRegistry()
    turns = Gauge("turns", "Scheduler turns.", registry=registry)
    surface = HttpServer(pages={"/metrics": metrics_page(*[registry] * 5)})
    await surface.bind()
    nursery.start_soon(surface.serve)
    nursery.start_soon(count_turns)
    lines = (await ask(surface, "GET", "/metrics")).body.splitlines()
    assert len(lines) == 2 + 5  # one HELP and one TYPE line
    assert lines[2] != lines[-1]


async def test_page_matches_the_output_of_prometheus_client():
    async with open_runtime() as context:
        snapshot = context.diagnostics()
        metrics = RuntimeMetrics(lambda: snapshot)
        assert metrics.page()[2] == generate_latest(metrics)


async def test_repeated_series_get_a_collector_label() -> None:
    async with open_runtime() as context:
        page = metrics_page(*(RuntimeMetrics(DiagnosticsSampler(context).sample) for _ in range(3)))
        series = [line.rpartition(b" ")[0] for line in page()[2].splitlines() if not line.startswith(b"#")]
    assert len(series) == len(set(series)) == 3 * sum(b'collector="2"' in line for line in series) > 0
