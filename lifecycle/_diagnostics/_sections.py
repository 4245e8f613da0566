"""The sections of a diagnostics snapshot."""

from collections.abc import Mapping
from typing import Literal

import attrs

from lifecycle._budgets._snapshot import BudgetSnapshot
from lifecycle._lanes._snapshot import LaneSnapshot
from lifecycle._machine._memory import MemorySource
from lifecycle._metadata._types import MetadataResource, MetadataTargetsStats
from lifecycle._metrics._histogram import Histogram
from lifecycle._report._outcomes import Outcomes
from lifecycle._schedules._snapshot import ScheduleSnapshot
from lifecycle._service._state import ServiceState
from lifecycle._tasks._task import TaskKind

Scope = Literal["local", "subtree", "process"]
"""The extent of a section: one component, the component and its descendants, or the whole runtime."""

ComponentState = Literal["open", "poisoned", "closing", "closed", "completed"]
"""The state of a component: accepting tasks, closed by a failure, closing, asked to stop, or finished."""

ShutdownReason = Literal[
    "finished", "failed", "cancelled", "signal", "internal", "requested", "pre_stop", "stopped", "shutdown", "other"
]
"""The reason for a shutdown. Custom reasons appear as `other`, because they could contain names."""


@attrs.frozen
class ComponentSection:
    """The component on which the snapshot was taken."""

    scope: Scope
    state: ComponentState
    stop_requested: bool
    components: int
    """Active child components."""
    depth: int
    """Levels below the root."""
    path: str | None
    """The path, or None if names are redacted."""


@attrs.frozen
class KindCounts:
    """Counts of the active tasks of one kind."""

    active: int
    long_running: int
    """Tasks that have run for at least `DiagnosticsOptions.long_running` seconds."""
    max_elapsed: float | None
    """The age of the oldest task in seconds, or None if no start time is known."""


@attrs.frozen
class TasksSection:
    """Task counts for a subtree. Scan limits do not apply to them."""

    scope: Scope
    total: int
    local: int
    """The part of `total` that belongs to the component itself."""
    groups: int
    """Task groups, the component's own included."""
    kinds: Mapping[TaskKind, KindCounts]
    """Counts for every task kind."""
    ended: Outcomes
    """Outcomes of finished tasks, including those of finished components."""

    @property
    def long_running(self) -> int:
        """Tasks that have run for at least `DiagnosticsOptions.long_running` seconds."""
        return sum(counts.long_running for counts in self.kinds.values())


@attrs.frozen
class TaskDetail:
    """An active task."""

    kind: TaskKind
    scope: Scope
    """`local` for a task of the component itself, else `subtree`."""
    elapsed: float | None
    """Seconds since the task was spawned, or None if unknown."""
    path: str | None
    """The path, or None if names are redacted."""


@attrs.frozen
class DetailsSection:
    """The longest-running tasks among those scanned."""

    scope: Scope
    entries: tuple[TaskDetail, ...]
    details_scanned: int
    """The number of tasks scanned."""
    group_entries_scanned: int
    """The number of child groups scanned. Tasks and groups share `DiagnosticsOptions.scan_budget`."""
    truncated: bool
    """Whether there may be more tasks than `entries`."""


@attrs.frozen
class LanesSection:
    """The lanes for blocking calls, which all components share."""

    scope: Scope
    capacity: int
    """Maximum concurrent calls across the shared lanes."""
    running: int
    """Slots in use across the shared lanes."""
    headroom: int
    dedicated_threads: int
    queued: int
    """Calls waiting for a slot, including those in isolated lanes."""
    blocking_still_running: int
    """Calls that have started and have not returned, including those in isolated lanes."""
    timed_out_still_running: int
    """Calls still running after their caller stopped waiting, including those in isolated lanes."""
    entries: tuple[LaneSnapshot, ...]
    """The shared lanes. Identify them by `lane`, not by position."""
    isolated: tuple[LaneSnapshot, ...]
    truncated: bool
    """Whether any isolated lanes or calls were omitted."""


@attrs.frozen
class BudgetsSection:
    """The budget tree of the process."""

    scope: Scope
    total: BudgetSnapshot
    """The root budget, whose usage includes all descendants."""
    budgets: int
    """Budgets and keys in the tree, the root included."""
    entries: tuple[BudgetSnapshot, ...]
    """The first `max_budgets` budgets. Redacted paths use numbers for names."""
    truncated: bool


@attrs.frozen
class SchedulesSection:
    """Statistics for the registries in `DiagnosticsSources.schedules`."""

    scope: Scope
    """The smallest scope that contains all the registries."""
    schedules: int
    running: int
    """Schedules in the `running` state."""
    paused: int
    active: int
    """The number of runs in progress."""
    pending: int
    """The number of catch-up runs waiting for a slot."""
    runs: int
    """Runs that completed."""
    failed: int
    timed_out: int
    cancelled: int
    rejected: int
    skips: int
    passed_over: int
    overlaps: int
    start_delays: Histogram
    run_times: Histogram
    entries: tuple[ScheduleSnapshot, ...]
    truncated: bool


@attrs.frozen
class MetadataSection:
    """Statistics for the writers in `DiagnosticsSources.metadata`."""

    scope: Scope
    writers: int
    accepting: int
    pending_operations: int
    pending_bytes: int
    waiters: int
    submitted: int
    coalesced: int
    written: int
    failed: int
    resources: int
    fenced: int
    """Resources fenced by a write with an unknown outcome."""
    entries: tuple[MetadataResource, ...]
    truncated: bool


@attrs.frozen
class TargetsSection:
    """The registry of metadata targets."""

    scope: Scope
    stats: MetadataTargetsStats


@attrs.frozen
class MemorySection:
    """The memory limit of the process."""

    scope: Scope
    limit: int
    """The limit in bytes."""
    source: MemorySource


@attrs.frozen
class ShutdownSection:
    """The status of the shutdown that applies to the component."""

    scope: Scope
    """`subtree` if this component or an ancestor is shutting down on its own; otherwise `process`."""
    requested: bool
    reason: ShutdownReason | None
    remaining: float | None
    """Seconds until the shutdown deadline, at least 0. None if no shutdown was requested."""
    runtime_ready: bool
    """Whether no shutdown of the runtime was requested and no task has failed."""


@attrs.frozen
class ServiceSection:
    """The lifecycle of the service."""

    scope: Scope
    state: ServiceState
    ready: bool
    live: bool
    degraded: int
    """The number of degraded dependencies."""
    entered: Mapping[ServiceState, int]
    """The number of transitions into each state, including zeros."""
