"""The runtime's metrics, their samples and their Prometheus collector, which requires the `metrics` extra.

Samples are derived from a diagnostics snapshot. All label values are fixed here, which bounds cardinality.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import final

from lifecycle._lanes._policy import LANES
from lifecycle._machine._memory import MEMORY_SOURCES
from lifecycle._metrics._collector import Collector, Sample
from lifecycle._metrics._metric import Metric
from lifecycle._report._outcomes import OUTCOME_NAMES
from lifecycle._service._state import SERVICE_STATES
from lifecycle._tasks._task import TASK_KINDS

from ._resource_sections import SHUTDOWN_REASONS
lazy from ._diagnostics import DiagnosticsSnapshot
lazy from ._sections import (
    BudgetsSection,
    LanesSection,
    MetadataSection,
    SchedulesSection,
    ServiceSection,
    TasksSection,
)

COMPONENT_STATES = ("open", "poisoned", "closing", "closed", "completed")
LANE_RESULTS = ("completed", "failed", "rejected", "timed_out_queued", "timed_out_running")
BUDGET_EVENTS = (
    "admitted", "released", "rejected", "throttled", "dropped", "coalesced", "closed_slow_consumer", "leaked",
)  # fmt: skip
SCHEDULE_STATES = ("running", "paused", "other")
RUN_RESULTS = ("completed", "failed", "timed_out", "cancelled", "rejected")
WRITE_RESULTS = ("submitted", "coalesced", "written", "failed")

_LOAD_GAUGES = {
    "tenure_blocking_queued": "queued",
    "tenure_blocking_running": "blocking_still_running",
    "tenure_blocking_timed_out_still_running": "timed_out_still_running",
}
"""The field of `LaneSnapshot`, and of `LanesSection`, that each gauge shows."""

_KIND = {"kind": TASK_KINDS}
_LANE = {"lane": LANES}
_LOAD = {"lane": (*LANES, "isolated")}
_UNIT = {"unit": ("permits", "bytes")}

_ALL = (
    Metric("tenure_runtime_tasks", "gauge", "Active tasks.", _KIND),
    Metric("tenure_runtime_long_running_tasks", "gauge", "Tasks past the long-running threshold.", _KIND),
    Metric("tenure_runtime_task_groups", "gauge", "Active task groups."),
    Metric("tenure_runtime_tasks_ended", "counter", "Finished tasks.", {"outcome": OUTCOME_NAMES}),
    Metric("tenure_runtime_component_state", "gauge", "1 for the current state.", {"state": COMPONENT_STATES}),
    Metric("tenure_runtime_ready", "gauge", "1 unless a task has failed or a shutdown was requested."),
    Metric("tenure_runtime_shutdown", "gauge", "1 for the reason of the shutdown.", {"reason": SHUTDOWN_REASONS}),
    Metric("tenure_memory_limit_bytes", "gauge", "Memory that the process may use.", {"source": MEMORY_SOURCES}),
    Metric("tenure_blocking_capacity", "gauge", "Slots of the shared lanes."),
    Metric("tenure_blocking_queued", "gauge", "Blocking calls waiting for a slot.", _LOAD),
    Metric("tenure_blocking_running", "gauge", "Blocking calls in flight.", _LOAD),
    Metric("tenure_blocking_timed_out_still_running", "gauge", "Abandoned blocking calls still running.", _LOAD),
    Metric("tenure_blocking_calls", "counter", "Finished blocking calls.", {**_LANE, "result": LANE_RESULTS}),
    Metric("tenure_blocking_queue_seconds", "histogram", "Queue time of blocking calls.", _LANE),
    Metric("tenure_blocking_run_seconds", "histogram", "Run time of blocking calls.", _LANE),
    Metric("tenure_blocking_dedicated_threads", "gauge", "Running dedicated threads."),
    Metric("tenure_budget_held", "gauge", "Current usage of the process budget.", _UNIT),
    Metric("tenure_budget_limit", "gauge", "Limit of the process budget; absent if unlimited.", _UNIT),
    Metric("tenure_budget_waiting", "gauge", "Tasks and mailboxes waiting for a permit."),
    Metric("tenure_budget_nodes", "gauge", "Budgets and keys in the tree."),
    Metric("tenure_budget_events", "counter", "Permit and queue item events.", {"event": BUDGET_EVENTS}),
    Metric("tenure_schedules", "gauge", "Schedules.", {"state": SCHEDULE_STATES}),
    Metric("tenure_schedule_runs_active", "gauge", "Scheduled runs in progress."),
    Metric("tenure_schedule_runs_pending", "gauge", "Catch-up runs waiting for a slot."),
    Metric("tenure_schedule_runs", "counter", "Finished scheduled runs.", {"result": RUN_RESULTS}),
    Metric("tenure_schedule_ticks_missed", "counter", "Ticks without a run.", {"why": ("skipped", "passed_over")}),
    Metric("tenure_schedule_overlaps", "counter", "Runs that began while another was active."),
    Metric("tenure_schedule_start_delay_seconds", "histogram", "Start delay of scheduled runs."),
    Metric("tenure_schedule_run_seconds", "histogram", "Duration of scheduled runs."),
    Metric("tenure_metadata_pending_operations", "gauge", "Writes that are queued or in flight."),
    Metric("tenure_metadata_pending_bytes", "gauge", "Bytes in pending metadata writes."),
    Metric("tenure_metadata_waiters", "gauge", "Tasks that wait for durability."),
    Metric("tenure_metadata_fenced", "gauge", "Resources fenced by a write with an unknown outcome."),
    Metric("tenure_metadata_writes", "counter", "Metadata writes by result.", {"result": WRITE_RESULTS}),
    Metric("tenure_metadata_targets", "gauge", "Target registry entries.", {"state": ("live", "idle", "remaining")}),
    Metric("tenure_service_state", "gauge", "1 for the current state.", {"state": SERVICE_STATES}),
    Metric("tenure_service_ready", "gauge", "1 if the readiness check passes."),
    Metric("tenure_service_live", "gauge", "1 if the liveness check passes."),
    Metric("tenure_service_degraded", "gauge", "Degraded dependencies."),
    Metric("tenure_service_transitions", "counter", "How often a state was entered.", {"state": SERVICE_STATES}),
)

METRICS: dict[str, Metric] = {metric.name: metric for metric in _ALL}


@final
class RuntimeMetrics(Collector):
    """A Prometheus collector that exports diagnostics snapshots with fixed label values.

    `source` returns a snapshot: pass `DiagnosticsSampler.sample` or `ServiceContext.diagnostics`. Create the
    collector in the Trio thread. Other threads can collect from it; they block until the snapshot is taken, and get no
    metrics after Trio exits. Counters never decrease, even when their sources are removed.

    Serve `page` or call `registry.register(metrics)`; registration is not automatic. Raises `MetricsUnavailable` if
    prometheus-client is not installed.
    """

    def __init__(self, source: Callable[[], DiagnosticsSnapshot]) -> None:
        super().__init__(METRICS.values())
        self._source = source

    def samples_(self) -> Iterable[Sample]:
        return samples(self._source())


def samples(snapshot: DiagnosticsSnapshot) -> Iterator[Sample]:
    """Yield the samples of each measured section."""
    yield from _tasks(snapshot.tasks)
    for state in COMPONENT_STATES:
        yield "tenure_runtime_component_state", (state,), state == snapshot.component.state
    yield "tenure_runtime_ready", (), snapshot.shutdown.runtime_ready
    if snapshot.shutdown.reason is not None:
        yield "tenure_runtime_shutdown", (snapshot.shutdown.reason,), 1
    if snapshot.memory is not None:
        yield "tenure_memory_limit_bytes", (snapshot.memory.source,), snapshot.memory.limit
    if snapshot.lanes is not None:
        yield from _lanes(snapshot.lanes)
    if snapshot.budgets is not None:
        yield from _budgets(snapshot.budgets)
    if snapshot.schedules is not None:
        yield from _schedules(snapshot.schedules)
    if snapshot.metadata is not None:
        yield from _metadata(snapshot.metadata)
    if snapshot.targets is not None:
        for state in ("live", "idle", "remaining"):
            yield "tenure_metadata_targets", (state,), getattr(snapshot.targets.stats, state)
    if snapshot.service is not None:
        yield from _service(snapshot.service)


def _tasks(tasks: TasksSection) -> Iterator[Sample]:
    for kind, counts in tasks.kinds.items():
        yield "tenure_runtime_tasks", (kind,), counts.active
        yield "tenure_runtime_long_running_tasks", (kind,), counts.long_running
    yield "tenure_runtime_task_groups", (), tasks.groups
    for outcome in OUTCOME_NAMES:
        yield "tenure_runtime_tasks_ended", (outcome,), getattr(tasks.ended, outcome)


def _lanes(lanes: LanesSection) -> Iterator[Sample]:
    yield "tenure_blocking_capacity", (), lanes.capacity
    yield "tenure_blocking_dedicated_threads", (), lanes.dedicated_threads
    shared = [lane for lane in lanes.entries if lane.lane in LANES]
    for lane in shared:
        label = (lane.lane,)
        for name, field in _LOAD_GAUGES.items():
            yield name, label, getattr(lane, field)
        for result in LANE_RESULTS:
            yield "tenure_blocking_calls", (*label, result), getattr(lane, result)
        yield "tenure_blocking_queue_seconds", label, lane.queue_waits
        yield "tenure_blocking_run_seconds", label, lane.run_times
    # Isolated lanes can disappear, so export only their combined gauges and no counters.
    # The snapshot lists only some of them, but its totals include all.
    for name, field in _LOAD_GAUGES.items():
        yield name, ("isolated",), getattr(lanes, field) - sum(getattr(lane, field) for lane in shared)


def _budgets(budgets: BudgetsSection) -> Iterator[Sample]:
    total = budgets.total
    yield "tenure_budget_held", ("permits",), total.current_count
    yield "tenure_budget_held", ("bytes",), total.current_bytes
    for unit, limit in (("permits", total.limits.count), ("bytes", total.limits.bytes)):
        if limit is not None:
            yield "tenure_budget_limit", (unit,), limit
    yield "tenure_budget_waiting", (), total.waiting
    yield "tenure_budget_nodes", (), budgets.budgets
    for event in BUDGET_EVENTS:
        yield "tenure_budget_events", (event,), getattr(total, f"{event}_count")


def _schedules(schedules: SchedulesSection) -> Iterator[Sample]:
    others = schedules.schedules - schedules.running - schedules.paused
    for state, count in (("running", schedules.running), ("paused", schedules.paused), ("other", others)):
        yield "tenure_schedules", (state,), count
    yield "tenure_schedule_runs_active", (), schedules.active
    yield "tenure_schedule_runs_pending", (), schedules.pending
    for result in RUN_RESULTS:
        yield "tenure_schedule_runs", (result,), getattr(schedules, "runs" if result == "completed" else result)
    yield "tenure_schedule_ticks_missed", ("skipped",), schedules.skips
    yield "tenure_schedule_ticks_missed", ("passed_over",), schedules.passed_over
    yield "tenure_schedule_overlaps", (), schedules.overlaps
    yield "tenure_schedule_start_delay_seconds", (), schedules.start_delays
    yield "tenure_schedule_run_seconds", (), schedules.run_times


def _metadata(metadata: MetadataSection) -> Iterator[Sample]:
    yield "tenure_metadata_pending_operations", (), metadata.pending_operations
    yield "tenure_metadata_pending_bytes", (), metadata.pending_bytes
    yield "tenure_metadata_waiters", (), metadata.waiters
    yield "tenure_metadata_fenced", (), metadata.fenced
    for result in WRITE_RESULTS:
        yield "tenure_metadata_writes", (result,), getattr(metadata, result)


def _service(service: ServiceSection) -> Iterator[Sample]:
    for state, entered in service.entered.items():
        yield "tenure_service_state", (state,), state == service.state
        yield "tenure_service_transitions", (state,), entered
    yield "tenure_service_ready", (), service.ready
    yield "tenure_service_live", (), service.live
    yield "tenure_service_degraded", (), service.degraded
