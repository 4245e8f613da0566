"""Runtime metric definitions. All label values are fixed here, which bounds cardinality."""

from __future__ import annotations

from lifecycle._lanes._policy import LANES
from lifecycle._machine._memory import MEMORY_SOURCES
from lifecycle._metrics._metric import Metric
from lifecycle._report._outcomes import OUTCOME_NAMES
from lifecycle._service._state import SERVICE_STATES
from lifecycle._tasks._task import TASK_KINDS

from ._resource_sections import SHUTDOWN_REASONS

COMPONENT_STATES = ("open", "poisoned", "closing", "closed", "completed")
LANE_RESULTS = ("completed", "failed", "rejected", "timed_out_queued", "timed_out_running")
BUDGET_EVENTS = (
    "admitted", "released", "rejected", "throttled", "dropped", "coalesced", "closed_slow_consumer", "leaked",
)  # fmt: skip
SCHEDULE_STATES = ("running", "paused", "other")
RUN_RESULTS = ("completed", "failed", "timed_out", "cancelled", "rejected")
WRITE_RESULTS = ("submitted", "coalesced", "written", "failed")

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

MAX_SERIES = sum(metric.series for metric in _ALL)
"""The maximum number of series, counting a histogram as one."""
