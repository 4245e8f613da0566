"""Build a diagnostics snapshot of a component and its descendants, with its task, schedule and metadata sections.

Traversal is iterative because trees can be deep.
"""

import heapq
import json
from collections.abc import Iterable, Iterator
from math import inf
from pathlib import Path, PurePath
from typing import Any

import attrs
import trio

from lifecycle._errors import ConfigInvalid
from lifecycle._metrics._histogram import BOUNDS, Histogram
from lifecycle._report._outcomes import OutcomeCounts
from lifecycle._tasks._task import TASK_KINDS, TaskKind, TaskRecord
from lifecycle._util._durations import to_seconds
from lifecycle._util._text import encodable_json
from lifecycle._util._validation import is_integer, is_number
lazy from lifecycle._metadata._writer import MetadataWriter
lazy from lifecycle._runtime._context import ServiceContext
lazy from lifecycle._tasks._group import TaskGroup

from ._resource_sections import budgets_section, lanes_section, memory_section, service_section, shutdown_section
from ._sections import (
    BudgetsSection,
    ComponentSection,
    DetailsSection,
    KindCounts,
    LanesSection,
    MemorySection,
    MetadataSection,
    SchedulesSection,
    Scope,
    ServiceSection,
    ShutdownSection,
    TargetsSection,
    TaskDetail,
    TasksSection,
)
from ._sources import DiagnosticsSources, SchedulesSource

JSON_FORMAT = 1

_KINDS = frozenset(TASK_KINDS)

NO_PATH = Path()


@attrs.frozen(kw_only=True)
class DiagnosticsOptions:
    """Limits on the detail in a snapshot. Totals are always complete. Raises `ConfigInvalid`."""

    names: bool = False
    """Include the names of components, tasks, budgets, schedules, metadata resources and files."""

    long_running: float = attrs.field(default=30.0, converter=to_seconds)
    """Seconds after which a task counts as long running; finite, at least 0."""

    scan_budget: int = 0
    """Maximum tasks plus child groups to scan for details. With 0, details are empty and marked as truncated."""

    max_details: int = 0
    """Maximum scanned tasks to list, longest running first."""

    max_blocking: int = 16
    """Maximum blocking calls to list across all lanes. The longest running are chosen."""
    max_isolated: int = 16
    """Maximum isolated lanes to list. Shared lanes are always listed."""
    max_budgets: int = 16
    max_schedules: int = 16
    max_resources: int = 32
    """Maximum metadata resources to list."""

    def __attrs_post_init__(self) -> None:
        mistakes = tuple(self._validation_errors())
        if mistakes:
            raise ConfigInvalid(mistakes, "diagnostics options")

    def _validation_errors(self) -> Iterator[str]:
        # Check types too, because options often come from a request.
        values: dict[str, object] = {field.name: getattr(self, field.name) for field in attrs.fields(type(self))}
        for name, value in values.items():
            if name == "names":
                if not isinstance(value, bool):
                    yield "names must be True or False"
            elif name == "long_running":
                if not is_number(value, 0):
                    yield f"{name} must be a finite number of seconds, at least 0"
            elif not is_integer(value, 0):
                yield f"{name} must be an integer, at least 0"


@attrs.frozen
class DiagnosticsSnapshot:
    """The state of a component, its subtree and its process at one instant. Unmeasured sections are None.

    Each section's `scope` says what it covers: `local` (the component), `subtree` (the component and its descendants)
    or `process` (the whole runtime). Tasks are always included, and `DiagnosticsSources` selects the other sections.
    """

    at: float
    """The time of the snapshot, on Trio's clock."""
    redacted: bool
    """Whether names are omitted."""
    component: ComponentSection
    tasks: TasksSection
    details: DetailsSection
    shutdown: ShutdownSection
    memory: MemorySection | None = None
    lanes: LanesSection | None = None
    budgets: BudgetsSection | None = None
    schedules: SchedulesSection | None = None
    metadata: MetadataSection | None = None
    targets: TargetsSection | None = None
    service: ServiceSection | None = None

    def to_json(self) -> str:
        """Serialize the snapshot to JSON with a `format` version.

        Absent sections are null, and redaction is preserved.
        """

        include_paths = not self.redacted
        fields = attrs.asdict(
            self,
            filter=lambda attribute, _: include_paths or attribute.name != "target",
            value_serializer=_json_value,
        )
        return json.dumps({"format": JSON_FORMAT, **encodable_json(fields)}, allow_nan=False)


DEFAULT_OPTIONS = DiagnosticsOptions()


def diagnose(
    context: ServiceContext,
    options: DiagnosticsOptions = DEFAULT_OPTIONS,
    sources: DiagnosticsSources | None = None,
) -> DiagnosticsSnapshot:
    """Return a snapshot of `context`, its descendants and `sources`. See `ServiceContext.diagnostics`."""
    sources = DiagnosticsSources.of(context) if sources is None else sources
    group = context.group
    now = trio.current_time()
    return DiagnosticsSnapshot(
        at=now,
        redacted=not options.names,
        component=ComponentSection(
            scope="local",
            state=group.state,
            stop_requested=group.stop_requested,
            components=group.component_count,
            depth=group.level,
            path=group.path if options.names else None,
        ),
        tasks=count_tasks(group, now, options.long_running),
        details=task_details(group, now, options),
        shutdown=shutdown_section(context, now),
        memory=None if sources.memory is None else memory_section(sources.memory),
        lanes=None if sources.lanes is None else lanes_section(sources.lanes, options),
        budgets=None if sources.budget is None else budgets_section(sources.budget, options),
        schedules=None if sources.schedules is None else schedules_section(sources.schedules, group, options),
        metadata=None if sources.metadata is None else metadata_section(sources.metadata, options),
        targets=None if sources.targets is None else TargetsSection("process", sources.targets.stats()),
        service=None if sources.service is None else service_section(sources.service),
    )


def _json_value(_owner: object, _attribute: object, value: Any) -> Any:
    return str(value) if isinstance(value, PurePath) else value


def kind_of(record: TaskRecord) -> TaskKind:
    """Return the task's kind. Custom kinds become `other`, because they could contain names."""
    kind = record.kind
    return kind if kind in _KINDS else "other"


def count_tasks(group: TaskGroup, now: float, long_running: float) -> TasksSection:
    """Count the active and finished tasks of `group` and its descendants."""
    active = dict.fromkeys(TASK_KINDS, 0)
    overdue = dict.fromkeys(TASK_KINDS, 0)
    oldest = dict.fromkeys(TASK_KINDS, inf)
    ended = OutcomeCounts()
    groups = local = 0
    limit = now - long_running
    for each in group.walk():
        groups += 1
        ended.merge(each.outcomes)
        for record in each.scan_tasks():
            kind = kind_of(record)
            active[kind] += 1
            started = record.started_at
            if started is not None:
                if started <= limit:
                    overdue[kind] += 1
                if started < oldest[kind]:
                    oldest[kind] = started
        if each is group:
            local = sum(active.values())
    return TasksSection(
        scope="subtree",
        total=sum(active.values()),
        local=local,
        groups=groups,
        kinds={
            kind: KindCounts(active[kind], overdue[kind], None if oldest[kind] == inf else now - oldest[kind])
            for kind in TASK_KINDS
        },
        ended=ended.snapshot(),
    )


def task_details(group: TaskGroup, now: float, options: DiagnosticsOptions) -> DetailsSection:
    """Scan up to `scan_budget` tasks and groups, and list the longest-running tasks."""
    entries = _preorder(group)
    scanned = [entry for _, entry in zip(range(options.scan_budget), entries, strict=False)]
    is_scan_cut = options.scan_budget == 0 or any(True for _ in entries)
    tasks = [record for record in scanned if record is not None]
    kept = heapq.nsmallest(options.max_details, tasks, key=lambda record: _since(record, now))
    return DetailsSection(
        scope="subtree",
        entries=tuple(_detail(record, group, now, options.names) for record in kept),
        details_scanned=len(tasks),
        group_entries_scanned=len(scanned) - len(tasks),
        truncated=is_scan_cut or len(kept) < len(tasks),
    )


def _since(record: TaskRecord, now: float) -> float:
    return now if record.started_at is None else record.started_at


def _detail(record: TaskRecord, group: TaskGroup, now: float, names: bool) -> TaskDetail:
    return TaskDetail(
        kind=kind_of(record),
        scope="local" if record.group is group else "subtree",
        elapsed=None if record.started_at is None else max(0.0, now - record.started_at),
        path=record.path if names else None,
    )


def _preorder(group: TaskGroup) -> Iterator[TaskRecord | None]:
    """Yield the tasks of a subtree, and None for each child group before its tasks."""
    yield from group.scan_tasks()
    levels = [group.scan_components()]
    while levels:
        child = next(levels[-1], None)
        if child is None:
            levels.pop()
        else:
            yield None
            yield from child.scan_tasks()
            levels.append(child.scan_components())


def schedules_section(
    sources: tuple[SchedulesSource, ...], group: TaskGroup, options: DiagnosticsOptions
) -> SchedulesSection:
    """Summarize the schedules in `sources`, with a scope relative to `group`."""
    found = [snapshot for source in sources for snapshot in source.snapshot()]
    shown = found[: options.max_schedules]
    if not options.names:
        shown = [attrs.evolve(each, name=f"schedule-{number}") for number, each in enumerate(shown, 1)]
    return SchedulesSection(
        scope=_scope(sources, group),
        schedules=len(found),
        running=sum(each.state == "running" for each in found),
        paused=sum(each.state == "paused" for each in found),
        active=sum(each.active for each in found),
        pending=sum(each.pending for each in found),
        runs=sum(each.runs for each in found),
        failed=sum(each.failed for each in found),
        timed_out=sum(each.timed_out for each in found),
        cancelled=sum(each.cancelled for each in found),
        rejected=sum(each.rejected for each in found),
        skips=sum(each.skips for each in found),
        passed_over=sum(each.passed_over for each in found),
        overlaps=sum(each.overlaps for each in found),
        start_delays=_merged(each.start_delays for each in found),
        run_times=_merged(each.run_times for each in found),
        entries=tuple(shown),
        truncated=len(shown) < len(found),
    )


def _scope(sources: tuple[SchedulesSource, ...], group: TaskGroup) -> Scope:
    """Return the smallest scope that contains all registries. A source without a group counts as `process`."""
    groups: list[TaskGroup | None] = [getattr(source, "group", None) for source in sources]
    if all(each is group for each in groups):
        return "local"
    return "subtree" if all(each is not None and _is_below(each, group) for each in groups) else "process"


def _is_below(group: TaskGroup, above: TaskGroup) -> bool:
    each: TaskGroup | None = group
    while each is not None and each is not above:
        each = each.parent
    return each is above


def _merged(histograms: Iterable[Histogram]) -> Histogram:
    counts = [0] * (len(BOUNDS) + 1)
    total = 0.0
    for histogram in histograms:
        counts = [one + other for one, other in zip(counts, histogram.counts, strict=True)]
        total += histogram.total
    return Histogram(BOUNDS, tuple(counts), total)


def metadata_section(sources: tuple[MetadataWriter, ...], options: DiagnosticsOptions) -> MetadataSection:
    """Summarize the writers in `sources` and list up to `max_resources` resources."""
    found = [source.snapshot() for source in sources]
    resources = [resource for each in found for resource in each.resources]
    shown = resources[: options.max_resources]
    if not options.names:
        shown = [
            attrs.evolve(each, resource=f"resource-{number}", target=NO_PATH) for number, each in enumerate(shown, 1)
        ]
    return MetadataSection(
        scope="process",
        writers=len(found),
        accepting=sum(each.accepting for each in found),
        pending_operations=sum(each.pending_operations for each in found),
        pending_bytes=sum(each.pending_bytes for each in found),
        waiters=sum(each.waiters for each in found),
        submitted=sum(each.submitted for each in found),
        coalesced=sum(each.coalesced for each in found),
        written=sum(each.written for each in found),
        failed=sum(each.failed for each in found),
        resources=len(resources),
        fenced=sum(each.fenced is not None for each in resources),
        entries=tuple(shown),
        truncated=len(shown) < len(resources),
    )
