"""Build a diagnostics snapshot of a component and its descendants."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import PurePath
from typing import TYPE_CHECKING, Any

import attrs
import trio

from lifecycle._errors import DiagnosticsInvalid
from lifecycle._util._durations import to_seconds
from lifecycle._util._text import encodable_json
from lifecycle._util._validation import is_integer, is_number

from ._job_sections import metadata_section, schedules_section
from ._resource_sections import budgets_section, lanes_section, memory_section, service_section, shutdown_section
from ._sections import (
    BudgetsSection,
    ComponentSection,
    DetailsSection,
    LanesSection,
    MemorySection,
    MetadataSection,
    SchedulesSection,
    ServiceSection,
    ShutdownSection,
    TargetsSection,
    TasksSection,
)
from ._sources import DiagnosticsSources
from ._tasks import count_tasks, task_details

if TYPE_CHECKING:
    from lifecycle._runtime._context import ServiceContext

JSON_FORMAT = 1


@attrs.frozen(kw_only=True)
class DiagnosticsOptions:
    """Limits on the detail in a snapshot. Totals are always complete. Raises `DiagnosticsInvalid`."""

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
            raise DiagnosticsInvalid(mistakes)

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
    """The state of a component, its subtree and its process at one instant. Unmeasured sections are None."""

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

        return _snapshot_to_json(self)


DEFAULT_OPTIONS = DiagnosticsOptions()


def diagnose(
    context: ServiceContext,
    options: DiagnosticsOptions = DEFAULT_OPTIONS,
    sources: DiagnosticsSources | None = None,
) -> DiagnosticsSnapshot:
    """Return a snapshot of `context`, its descendants and `sources`.

    `sources` defaults to the runtime's memory limit, lanes, budgets and metadata targets. Call this in the Trio thread.
    It does not yield, so the counts are consistent, and its cost is linear in the number of tasks, groups, budgets and
    schedules.
    """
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


def _snapshot_to_json(snapshot: DiagnosticsSnapshot) -> str:
    """Serialize a snapshot to a JSON object, with null for absent sections."""
    include_paths = not snapshot.redacted
    fields = attrs.asdict(
        snapshot,
        filter=lambda attribute, _: include_paths or attribute.name != "target",
        value_serializer=_json_value,
    )
    return json.dumps({"format": JSON_FORMAT, **encodable_json(fields)}, allow_nan=False)


def _json_value(_owner: object, _attribute: object, value: Any) -> Any:
    return str(value) if isinstance(value, PurePath) else value
