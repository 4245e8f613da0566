"""Inputs to a diagnostics snapshot other than the task tree."""

from typing import Protocol

import attrs

from lifecycle._budgets._budget import Budget
from lifecycle._lanes._lane_set import Lanes
from lifecycle._machine._memory import MemoryLimit
from lifecycle._metadata._targets import MetadataTargets
from lifecycle._metadata._writer import MetadataWriter
from lifecycle._schedules._snapshot import ScheduleSnapshot
from lifecycle._service._service import ServiceLifecycle
lazy from lifecycle._runtime._context import ServiceContext


class SchedulesSource(Protocol):
    """A registry of schedules, or another collection of them."""

    def snapshot(self) -> tuple[ScheduleSnapshot, ...]:
        """Return the current state of each schedule."""
        ...


@attrs.frozen(kw_only=True)
class DiagnosticsSources:
    """The objects to include in a snapshot. None omits a section; an empty tuple includes it with zero counts."""

    memory: MemoryLimit | None = None
    lanes: Lanes | None = None
    budget: Budget | None = None
    """The root of the tree to show."""
    targets: MetadataTargets | None = None
    schedules: tuple[SchedulesSource, ...] | None = None
    metadata: tuple[MetadataWriter, ...] | None = None
    service: ServiceLifecycle | None = None

    @staticmethod
    def of(
        context: ServiceContext,
        *,
        schedules: tuple[SchedulesSource, ...] | None = None,
        metadata: tuple[MetadataWriter, ...] | None = None,
        service: ServiceLifecycle | None = None,
    ) -> DiagnosticsSources:
        """Combine the resources of the runtime of `context` with the given sources."""
        resources = context.resources
        return DiagnosticsSources(
            memory=resources.memory,
            lanes=resources.lanes,
            budget=resources.budget,
            targets=resources.targets,
            schedules=schedules,
            metadata=metadata,
            service=service,
        )
