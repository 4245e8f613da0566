"""Collect the metrics of every component of a Trio run."""

from collections.abc import Generator, Iterable
from contextlib import ExitStack, contextmanager, suppress
from typing import Any
from weakref import WeakSet

import attrs
import trio
lazy from prometheus_client.metrics_core import Metric

from actors import ActorMetrics
from actors._queue_metrics import QueueMetrics
from lifecycle import (
    DiagnosticsSources,
    GroupClosed,
    GroupPoisoned,
    MetadataWriter,
    RuntimeMetrics,
    ScheduleSnapshot,
    ServiceLifecycle,
)
from lifecycle._metrics._collector import MetricsHandler
from lifecycle._metrics._discovery import ComponentKind, observer_variable
from lifecycle._metrics._merged import MergedMetrics
lazy from actors import System
lazy from actors._jobs.monitor import JobMetrics
lazy from actors.entities import EntityMetrics
lazy from actors.node import NodeMetrics
lazy from leases import LeaseMetrics
lazy from lifecycle import DiagnosticsSnapshot, Schedule
lazy from transport import HttpPage

SAMPLE_INTERVAL = 5.0
"""Seconds between runtime snapshots. Taking them in the background keeps scrapes fast."""


def start_metrics(system: System, service: ServiceLifecycle | None) -> HttpPage:
    """Return a metrics handler for the system and for all components that start from now on.

    Raises `MetricsUnavailable` if prometheus-client is not installed.
    """
    components = _Components(system, service)
    observer_variable().set(components.observe)
    system.service.group.spawn_cancellable(components.run, name="metrics")
    collectors = RuntimeMetrics(components.diagnostics), ActorMetrics(system), components.merged, components
    return _MetricsPage(collectors, components)


@attrs.frozen(eq=False)
class _MetricsPage(MetricsHandler):
    components: _Components

    async def render_async_(self, accept: str) -> tuple[int, str, bytes]:
        for app in [*self.components.apps]:
            await app.refresh()
        return await super().render_async_(accept)


class _Components:
    """The components that have been discovered."""

    def __init__(self, system: System, service: ServiceLifecycle | None) -> None:
        self.merged = MergedMetrics()
        self.apps: list[JobMetrics] = []
        self._context = system.service
        self._service = service
        # These stay listed while their actor restarts. Otherwise their counters would be added again on return.
        self._schedules: WeakSet[Schedule] = WeakSet()
        self._writers: WeakSet[MetadataWriter] = WeakSet()
        self._diagnostics: DiagnosticsSnapshot | None = None

    @contextmanager
    def observe(self, kind: ComponentKind, component: Any) -> Generator[None]:
        """Collect a component's metrics for a `with` block."""
        with ExitStack() as stack:
            match kind:
                case "schedule":
                    self._schedules.add(component)
                case "metadata":
                    self._writers.add(component)
                case "leases":
                    stack.enter_context(self.merged.including(LeaseMetrics(component)))
                case "channels":
                    stack.enter_context(self.merged.including(QueueMetrics(component)))
                case "entities":
                    stack.enter_context(self.merged.including(EntityMetrics(component)))
                case "jobs":
                    self.apps.append(app := component.metrics())
                    stack.callback(self.apps.remove, app)
                    with suppress(GroupClosed, GroupPoisoned):  # The app starts during a shutdown.
                        stack.callback(self._context.group.spawn_cancellable(app.run, name="job metrics").cancel)
                case "node":
                    stack.enter_context(self.merged.including(NodeMetrics(component)))
                case "tubes":  # the server runs its own collector, which has to poll
                    stack.enter_context(self.merged.including(component))
            yield

    def collect(self) -> Iterable[Metric]:
        """Return the metrics of jobs, whose histograms cannot be merged."""
        return [family for app in self.apps for family in app.collect()]

    def snapshot(self) -> tuple[ScheduleSnapshot, ...]:
        """Return the state of each schedule, as `DiagnosticsSources.schedules` requires."""
        return tuple(schedule.snapshot() for schedule in self._schedules)

    def diagnostics(self) -> DiagnosticsSnapshot:
        """Return the latest runtime snapshot, or a new one until the first interval has passed."""
        return self._diagnostics or self._diagnose()

    async def run(self) -> None:
        """Refresh the runtime snapshot until cancelled."""
        while True:
            await trio.sleep(SAMPLE_INTERVAL)
            self._diagnostics = self._diagnose()

    def _diagnose(self) -> DiagnosticsSnapshot:
        sources = DiagnosticsSources.of(
            self._context, schedules=(self,), metadata=tuple(self._writers), service=self._service
        )
        return self._context.diagnostics(sources=sources)
