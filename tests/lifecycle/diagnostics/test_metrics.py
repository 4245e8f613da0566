"""Prometheus exposition, fixed label values and monotonic counters."""

import random
import sys
from collections.abc import Callable
from pathlib import Path

import attrs
import pytest
import trio
import trio.testing
from hypothesis import given, strategies as st
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.parser import text_string_to_metric_families

from lifecycle import (
    DiagnosticsOptions,
    DiagnosticsSampler,
    DiagnosticsSnapshot,
    DiagnosticsSources,
    FixedRate,
    Histogram,
    LanePolicy,
    MetadataWriter,
    MetricsUnavailable,
    OperationalError,
    RuntimeConfig,
    RuntimeMetrics,
    Schedule,
    ServiceContext,
    ServiceLifecycle,
    open_runtime,
)
from lifecycle._diagnostics._diagnostics import diagnose
from lifecycle._diagnostics._metrics import METRICS
from tests._scale import scaled
from tests.lifecycle._metadata import Store
from tests.lifecycle._task_functions import BlockedCall

Series = tuple[str, tuple[tuple[str, str], ...]]


def parsed(metrics: RuntimeMetrics) -> dict[Series, float]:
    """Parse the page as Prometheus does, checking that each series is unique."""
    found: dict[Series, float] = {}
    for family in text_string_to_metric_families(metrics.render()[1].decode()):
        for sample in family.samples:
            series = (sample.name, tuple(sorted(sample.labels.items())))
            assert series not in found
            found[series] = sample.value
    return found


def full(context: ServiceContext) -> DiagnosticsSources:
    """Create sources for every section."""
    schedules = context.schedules("schedules")
    return DiagnosticsSources.of(context, schedules=(schedules,), metadata=(), service=ServiceLifecycle())


@pytest.mark.row("runtime:R135")
async def test_label_values_are_enumerated_and_series_are_unique() -> None:
    async with open_runtime() as context:
        sources = full(context)
        found = parsed(RuntimeMetrics(lambda: diagnose(context, sources=sources)))
        context.runtime.request_shutdown("a reason of the program's own")
        ending = parsed(RuntimeMetrics(lambda: diagnose(context, sources=sources)))
    plain: set[Series] = set()
    for name, labels in {*found, *ending}:
        base = next(base for base in (name, *(name.removesuffix(end) for end in ENDS)) if base in METRICS)
        own = {label: value for label, value in labels if label != "le"}
        assert set(own) == set(METRICS[base].labels)
        assert all(value in METRICS[base].labels[label] for label, value in own.items())
        plain.add((base, tuple(own.items())))
    assert {base for base, _ in plain} == METRICS.keys()
    assert len(plain) <= sum(metric.series for metric in METRICS.values()) < 250
    assert ending["tenure_runtime_shutdown", (("reason", "other"),)] == 1
    assert not any(name == "tenure_runtime_shutdown" for name, _ in found)


@pytest.mark.row("runtime:R135")
async def test_resource_names_add_no_metric_series() -> None:
    async with open_runtime(RuntimeConfig(signals=False)) as context:
        store, service = Store(), ServiceLifecycle()
        writer = MetadataWriter.of(context, "writer", store=store)
        sources = DiagnosticsSources.of(context, schedules=(), metadata=(writer,), service=service)
        metrics = RuntimeMetrics(lambda: diagnose(context, DiagnosticsOptions(names=True), sources))
        before = parsed(metrics).keys()
        count = scaled(50, 500)
        rng = random.Random(1)
        for number in range(count):
            name = f"name-{rng.randrange(1 << 60)}-{number}"
            writer.submit_next(name, Path("/nowhere", name), b"")
            context.budget.key(name)
            context.lanes.isolated(name, context.lanes.cpu.policy)
            context.group.spawn(trio.lowlevel.checkpoint, kind=name, name=name)  # type: ignore[arg-type]
            await context.lanes.cpu.run(len, "", name=name)
            service.degrade(name)
            service.restore(name)
            if number == count // 2:
                assert parsed(metrics).keys() == before
        assert parsed(metrics).keys() == before
        service.mark_failed("name-of-a-failure")
        context.runtime.request_shutdown("name-of-a-reason")
        added = parsed(metrics).keys() - before
        assert added == {("tenure_runtime_shutdown", (("reason", "other"),))}
        writer.give_up()


ENDS = ("_total", "_bucket", "_count", "_sum")


async def test_metric_values_match_the_snapshot() -> None:
    async with open_runtime(RuntimeConfig(signals=False, memory_limit=5000, parallelism=2)) as context:
        part = context.component("part")
        part.group.spawn_cancellable(trio.sleep_forever)
        await part.group.spawn(trio.lowlevel.checkpoint).wait()
        with context.budget.reserve(70):
            found = parsed(RuntimeMetrics(lambda: diagnose(context)))
    assert found["tenure_runtime_tasks", (("kind", "service"),)] == 1
    assert found["tenure_runtime_tasks", (("kind", "worker"),)] == 0
    assert found["tenure_runtime_tasks_ended_total", (("outcome", "completed"),)] == 1
    assert found["tenure_runtime_task_groups", ()] == 2
    assert found["tenure_runtime_component_state", (("state", "open"),)] == 1
    assert found["tenure_runtime_component_state", (("state", "closed"),)] == 0
    assert found["tenure_memory_limit_bytes", (("source", "configured"),)] == 5000
    assert found["tenure_budget_held", (("unit", "bytes"),)] == 70
    assert found["tenure_budget_limit", (("unit", "bytes"),)] == 5000
    assert ("tenure_budget_limit", (("unit", "permits"),)) not in found  # an unlimited budget exports no limit
    assert found["tenure_budget_events_total", (("event", "admitted"),)] == 1
    assert found["tenure_blocking_capacity", ()] == 8


async def test_transient_lanes_are_aggregated_and_export_only_current_usage(gate: BlockedCall) -> None:
    count = DiagnosticsOptions().max_isolated + 2  # more than a snapshot lists
    async with open_runtime() as context, trio.open_nursery() as nursery:
        nursery.start_soon(context.lanes.cpu.run, gate)
        for number in range(count):
            lane = context.lanes.isolated(f"lane-{number}", LanePolicy(max_concurrency=1))
            for _ in range(3):
                nursery.start_soon(lane.run, gate)
        await trio.testing.wait_all_tasks_blocked()
        found = parsed(RuntimeMetrics(context.diagnostics))
        gate.go.set()
    assert found["tenure_blocking_queued", (("lane", "isolated"),)] == 2 * count
    assert found["tenure_blocking_running", (("lane", "isolated"),)] == count
    assert found["tenure_blocking_running", (("lane", "cpu"),)] == 1
    assert {dict(labels)["lane"] for name, labels in found if name == "tenure_blocking_calls_total"} == {
        "storage_io",
        "metadata_io",
        "cpu",
    }


async def test_histogram_buckets_are_cumulative(autojump_clock: trio.testing.MockClock) -> None:
    async def job() -> None:
        await trio.sleep(next(times))

    times = iter([0.005, 0.05, 0.05, 5.0, 5000.0, 0.5])
    async with open_runtime() as context:
        registry = context.schedules("jobs")
        registry.add(Schedule("job", job, FixedRate(10_000)))
        await trio.sleep(55_000)
        metrics = RuntimeMetrics(lambda: diagnose(context, sources=DiagnosticsSources(schedules=(registry,))))
        found = parsed(metrics)
        context.group.close("kill")
    name = "tenure_schedule_run_seconds"
    buckets = {labels[0][1]: value for (series, labels), value in found.items() if series == f"{name}_bucket"}
    assert list(buckets.values()) == [0, 1, 3, 4, 5, 5, 5, 5, 6]
    assert list(buckets)[:2] == ["0.001", "0.01"]
    assert list(buckets)[-1] == "+Inf"
    assert found[f"{name}_count", ()] == 6
    assert found[f"{name}_sum", ()] == pytest.approx(5005.605)


@given(steps=st.lists(st.tuples(st.integers(0, 20), st.integers(0, 20)), min_size=1, max_size=scaled(6, 20)))
def test_counters_and_histograms_are_monotonic_and_keep_increments(steps: list[tuple[int, int]]) -> None:
    async def program() -> None:
        async with open_runtime(RuntimeConfig(signals=False, memory_limit=1 << 20, parallelism=1)) as context:
            base = diagnose(context, sources=full(context))
            shown: list[DiagnosticsSnapshot] = []
            metrics = RuntimeMetrics(lambda: shown[-1])
            last: dict[Series, float] = {}
            before = (0, 0)
            grown = [0, 0]
            for runs, delays in steps:
                assert base.schedules is not None
                counts = (delays, *[0] * (len(base.schedules.run_times.bounds)))
                histogram = Histogram(base.schedules.run_times.bounds, counts, float(delays))
                schedules = attrs.evolve(base.schedules, runs=runs, start_delays=histogram)
                shown.append(attrs.evolve(base, schedules=schedules))
                found = parsed(metrics)
                only_grow = {series for series in found if series[0].endswith(ENDS)}
                assert all(found[series] >= last.get(series, 0) for series in only_grow)
                grown = [sum_ + max(0, now - was) for sum_, now, was in zip(grown, (runs, delays), before, strict=True)]
                before = (runs, delays)
                assert found["tenure_schedule_runs_total", (("result", "completed"),)] == grown[0]
                assert found["tenure_schedule_start_delay_seconds_count", ()] == grown[1]
                assert found["tenure_schedule_start_delay_seconds_sum", ()] == grown[1]
                last = found

    trio.run(program)


async def test_registering_with_a_custom_registry_takes_no_snapshot() -> None:
    async with open_runtime() as context:
        asked: list[None] = []

        def source() -> DiagnosticsSnapshot:
            asked.append(None)
            return diagnose(context)

        metrics = RuntimeMetrics(source)
        registry = CollectorRegistry(auto_describe=True)
        registry.register(metrics)
        assert asked == []
        with pytest.raises(ValueError, match="Duplicated"):
            registry.register(RuntimeMetrics(source))
        assert b"tenure_runtime_ready 1.0" in generate_latest(registry)
        assert len(asked) == 1


async def test_source_errors_propagate_in_any_thread() -> None:
    async with open_runtime():

        def broken() -> DiagnosticsSnapshot:
            raise LookupError("planted")

        metrics = RuntimeMetrics(broken)
        for render in (metrics.render, lambda: trio.from_thread.run_sync(metrics.render)):
            with pytest.raises(LookupError):
                await trio.to_thread.run_sync(render)


async def test_missing_metrics_dependency_error_has_an_install_hint(monkeypatch: pytest.MonkeyPatch) -> None:
    async with open_runtime() as context:
        source: Callable[[], DiagnosticsSnapshot] = DiagnosticsSampler(context).sample
        monkeypatch.setitem(sys.modules, "prometheus_client", None)
        with pytest.raises(MetricsUnavailable, match=r"pip install prometheus-client") as caught:
            RuntimeMetrics(source)
    assert isinstance(caught.value, OperationalError)
