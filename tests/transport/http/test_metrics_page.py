"""The metrics and diagnostics HTTP endpoints."""

import pytest
import trio
from prometheus_client import CollectorRegistry, Gauge, generate_latest
from prometheus_client.openmetrics.parser import text_string_to_metric_families

from actors import ActorMetrics, open_system
from lifecycle import DiagnosticsSampler, RuntimeMetrics, ServiceLifecycle, metrics_page, open_runtime
from tests.transport.http._client import Reply, ask, request, talk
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


async def scrape(nursery, accept, *collectors):
    surface = HttpServer(pages={"/metrics": metrics_page(*collectors)})
    await surface.bind()
    nursery.start_soon(surface.serve)
    return Reply.of(await talk(surface, request("GET", "/metrics", f"Accept: {accept}")))


@pytest.mark.parametrize(
    ("accept", "version"),
    [("*/*", "0.0.4"), ("text/plain;version=0.0.4", "0.0.4"), ("text/plain;version=1.0.0", "1.0.0"), ("é;=", "0.0.4")],
)
async def test_the_text_format_has_the_version_that_the_scraper_accepts(nursery, accept, version):
    reply = await scrape(nursery, accept, CollectorRegistry())
    assert reply.headers["content-type"].startswith(f"text/plain; version={version};")


async def test_a_large_response_in_openmetrics_is_one_valid_document(nursery):
    registry = CollectorRegistry()
    for family in range(5):
        gauge = Gauge(f"family_{family}", "Many series.", ["number"], registry=registry)
        for number in range(1000):
            gauge.labels(number).set(1)
    async with open_runtime() as context, open_system(context) as system:
        collectors = registry, RuntimeMetrics(DiagnosticsSampler(context).sample), ActorMetrics(system)
        reply = await scrape(nursery, "application/openmetrics-text;version=1.0.0", *collectors)
    assert reply.headers["content-type"].startswith("application/openmetrics-text; version=1.0.0;")
    sizes = {family.name: len(family.samples) for family in text_string_to_metric_families(reply.body.decode())}
    assert (sizes["family_0"], sizes["family_4"], sizes["tenure_runtime_ready"]) == (1000, 1000, 1)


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
