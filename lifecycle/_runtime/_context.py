"""The context through which a component uses the runtime."""

from contextlib import AbstractContextManager
from datetime import timedelta
from typing import NoReturn, final

import trio

from lifecycle._errors import GroupClosed, GroupPoisoned, InvalidArgument
from lifecycle._tasks._group import TaskGroup
from lifecycle._tasks._spawner import TaskSpawner
from lifecycle._util._durations import to_optional_seconds
from lifecycle._util._logs import EventLog
lazy from lifecycle._budgets._budget import Budget
lazy from lifecycle._diagnostics._diagnostics import DEFAULT_OPTIONS, DiagnosticsOptions, DiagnosticsSnapshot, diagnose
lazy from lifecycle._diagnostics._sources import DiagnosticsSources
lazy from lifecycle._lanes._lane_set import LaneSet
lazy from lifecycle._schedules._registry import CAPACITY, Schedules
lazy from lifecycle._tasks._deadline import ShutdownDeadline

lazy from ._resources import RuntimeResources
lazy from ._runtime import RuntimeHandle


@final
class ServiceContext:
    """A component's access to its task group and the runtime's resources.

    Get one from the runtime or from `component`. Each child has its own task group and can be stopped independently.
    Dropping a context does not stop its tasks.

    Example::

        async def flush_on_stop(context):
            await context.stopping.wait()
            flushed.append(context.path)

        flushed = []
        async with open_runtime() as root:
            cache = root.component("cache")
            cache.group.spawn_service(flush_on_stop, cache)
        assert flushed == ["/cache"]
    """

    __slots__ = ("_group", "_lanes", "_runtime")

    def __init__(self, group: TaskGroup, runtime: RuntimeHandle, /) -> None:
        if not isinstance(group, TaskGroup):  # pyright: ignore[reportUnnecessaryIsInstance]
            raise TypeError("ServiceContext cannot be constructed directly; use context.component()")
        self._group = group
        self._runtime = runtime
        self._lanes: LaneSet | None = None

    def __reduce__(self) -> NoReturn:
        raise TypeError("ServiceContext cannot be copied or pickled; pass the object itself")

    def __repr__(self) -> str:
        return f"<ServiceContext {self.path} {self._group.state}>"

    @property
    def name(self) -> str:
        """The component's name, which need not be unique."""
        return self._group.name

    @property
    def path(self) -> str:
        """The path from the root, such as `/system/orders`. The root's path is `/`."""
        return self._group.path

    @property
    def runtime(self) -> RuntimeHandle:
        """The runtime that this context belongs to."""
        return self._runtime

    @property
    def group(self) -> TaskGroup:
        """The tasks of this component."""
        return self._group

    @property
    def spawner(self) -> TaskSpawner:
        """A restricted handle that can start tasks but cannot close or cancel the component."""
        return TaskSpawner(self._group)

    @property
    def resources(self) -> RuntimeResources:
        """The resources shared by all components of the runtime."""
        return self._runtime.resources

    @property
    def lanes(self) -> LaneSet:
        """The runtime's thread pools, bound to this component.

        When the component stops, its new and queued calls are rejected. Running calls continue. The actors of a system
        can use its three shared lanes until they have stopped, because they finish their work in its shutdown.
        """
        if self._lanes is None:
            self._lanes = self._runtime.resources.lanes.bind(self._group)
        return self._lanes

    @property
    def budget(self) -> Budget:
        """The process-wide root budget. Create child budgets for this component's data; tasks are not charged."""
        return self._runtime.resources.budget

    def schedules(self, name: str, *, capacity: int | None = None) -> Schedules:
        """Create a schedule registry in a new child component.

        Raises `InvalidArgument` for a blank name. If this component is closed, the registry rejects all schedules.
        """
        return Schedules(self.component(name).group, capacity=CAPACITY if capacity is None else capacity)

    @property
    def log(self) -> EventLog:
        """A structured logger that adds the component's path and the current trace ID."""
        return EventLog(self.path)

    def diagnostics(
        self, options: DiagnosticsOptions | None = None, sources: DiagnosticsSources | None = None
    ) -> DiagnosticsSnapshot:
        """Return a diagnostics snapshot of this component and its descendants.

        `sources` defaults to the runtime's memory limit, lanes, budgets and metadata targets. Call this in the Trio
        thread. It does not yield, so the counts are consistent, and its cost is linear in the number of tasks, groups,
        budgets and schedules.
        """
        return diagnose(self, DEFAULT_OPTIONS if options is None else options, sources)

    @property
    def stopping(self) -> trio.Event:
        """An event that is set when a stop is requested. Service tasks wait for it and then clean up."""
        return self._group.stopping

    @property
    def deadline(self) -> ShutdownDeadline:
        """The effective shutdown deadline. Its times are `inf` until a shutdown is requested."""
        return self._group.deadline

    def component(self, name: str) -> ServiceContext:
        """Create a child component. Raises `InvalidArgument` for a blank name. If this component is closed, so is the
        child: spawning in it raises `GroupClosed`, and the shutdown report counts the request.
        """
        try:
            return self.try_component(name)
        except GroupClosed, GroupPoisoned:
            tree = self._group.tree
            tree.closed_component_requests += 1
            group = TaskGroup(name, self._group, tree)
            group.close()
            return ServiceContext(group, self._runtime)

    def try_component(self, name: str) -> ServiceContext:
        """Create a child component. Raises `InvalidArgument`, `GroupClosed` or `GroupPoisoned`."""
        if not name.strip():
            raise InvalidArgument(f"Cannot create a component under {self.path!r}: the name must not be blank")
        return ServiceContext(self._group.child(name), self._runtime)

    def cleanup(self, within: float | timedelta | None = None) -> AbstractContextManager[trio.CancelScope]:
        """Return a shielded cancel scope for async cleanup.

        It expires after `within` seconds (by default the runtime's `shutdown_within`) or at the shutdown deadline,
        whichever is first, even if that deadline is set later.
        """
        within = to_optional_seconds(within)
        return self._group.tree.cleanup(self._group, within)
