"""Dashboard tabs for components, which are discovered in the system or passed in `PageSources`."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Any, Final, final

import attrs
import trio

from actors._model.core._internals import core_of
from lifecycle import MetricsUnavailable, Schedule, ServiceLifecycle
lazy from actors import System
lazy from actors._leader import Candidate
lazy from actors._model.core._cell import Cell
lazy from actors.mq import ChannelClient
lazy from actors.node import GetNode
lazy from leases import ClaimHolder, LeaseManager
lazy from lifecycle import Schedules
lazy from transport import HttpPage

from ._cached_read import CachedRead
from ._discovery import PanelActors, PanelName, components, find_schedules
from ._jobs import JobsPanel
from ._metrics import start_metrics
from ._tables import (
    Table,
    channels_table,
    entities_tables,
    leaders_table,
    leases_table,
    loading,
    nodes_table,
    schedules_table,
    tubes_table,
    with_age,
)

TITLES: Final[dict[PanelName, str]] = {
    "jobs": "Jobs",
    "entities": "Entities",
    "channels": "Channels",
    "tubes": "Tubes",
    "schedules": "Schedules",
    "leases": "Leases",
    "nodes": "Nodes",
}

CHANNEL_POLL_INTERVAL: Final = 5.0
"""Seconds between channel polls. Each poll makes several store calls per channel."""

HOLDER_POLL_INTERVAL: Final = 2.0
"""Seconds between polls of the locks' holders. Each makes two store calls per lock."""

SCHEDULE_SEARCH_INTERVAL: Final = 5.0
"""Seconds between searches for schedules, which visit every task."""


@attrs.frozen(kw_only=True)
class PageSources:
    """Components outside the system for the dashboard to display.

    The system's own jobs, entities, channel clients, tubes, schedules, lease keepalive actors and nodes are discovered
    automatically.
    """

    channels: ChannelClient | None = None
    """A client whose cluster's channels are listed, instead of those of the system's clients."""

    schedules: Schedules | None = None
    leases: LeaseManager | None = None

    service: ServiceLifecycle | None = None
    """A service whose health probes are served on the dashboard's port, as by `transport.ProbeServer`."""

    def metrics_routes_(self, system: System) -> dict[str, HttpPage]:
        """Return the `/metrics` route for the components that start from now on, or none without prometheus-client."""
        try:
            return {"/metrics": start_metrics(system, self.service)}
        except MetricsUnavailable:
            return {}


@final
class Panels:
    """The data source for the component tabs, read on demand."""

    def __init__(self, system: System, sources: PageSources) -> None:
        self._system = system
        self._sources = sources
        self.jobs = JobsPanel(system)
        self._channels = CachedRead(self._read_channels, [loading("Channels")], CHANNEL_POLL_INTERVAL)
        self._holders = CachedRead(self._read_holders, dict["Candidate", "ClaimHolder | None"](), HOLDER_POLL_INTERVAL)
        self._schedules = CachedRead(partial(find_schedules, system), list[Schedule](), SCHEDULE_SEARCH_INTERVAL)

    async def run(self) -> None:
        """Refresh the data that viewers ask for. Runs until cancelled."""
        async with trio.open_nursery() as nursery:
            for cached in (self._channels, self._holders, self._schedules, self.jobs.polls):
                nursery.start_soon(cached.run)

    def tabs(self, found: PanelActors) -> list[tuple[PanelName, str]]:
        """Return the name and title of each available panel."""
        sources = self._sources
        given = {"channels": sources.channels, "schedules": sources.schedules, "leases": sources.leases}
        available = {*found, *core_of(self._system).components_.values()}
        available |= {name for name, source in given.items() if source is not None}
        if self._schedules.get() or ((monitor := self.jobs.monitor) and monitor.has_schedules):
            available.add("schedules")
        return [(name, title) for name, title in TITLES.items() if name in available]

    def read(self, name: PanelName, found: PanelActors) -> list[Table]:
        """Return a panel's current tables without blocking."""
        made: list[Any] = [cell.original_instance for cell in found.get(name, ()) if cell.original_instance is not None]
        sources = self._sources
        match name:
            case "jobs" if self.jobs.monitor:
                return self.jobs.job_tables()
            case "entities" if made:
                return entities_tables([host.snapshot() for host in made])
            case "tubes" if made:
                return [tubes_table(tube for owner in made for tube in owner.tubes)]
            case "schedules":
                cron, local = self.jobs.schedule_tables(), self._local_schedules(found.get(name, ()))
                return [*cron, schedules_table(local)] if local or not cron else cron
            case "leases":
                of_locks = [each.lock.manager_ for each in components(self._system, "leases")]
                managers = dict.fromkeys([*(actor.manager for actor in made), *of_locks, sources.leases])
                snapshots = [manager.snapshot() for manager in managers if manager is not None]
                return [*self._leader_tables(), leases_table(snapshots)] if snapshots else []
            case "nodes":
                return [nodes_table(actor.get(GetNode())) for actor in made]
            case "channels" if self._clients():
                return with_age(self._channels.get(), self._channels)
            case _:
                return []

    def _local_schedules(self, tasks: Iterable[Cell]) -> list[Schedule]:
        registry = self._sources.schedules
        given = [] if registry is None else [registry.find(each.name) for each in registry.snapshot()]
        return [*dict.fromkeys(filter(None, [*map(_schedule_of, tasks), *self._schedules.get(), *given]))]

    def _leader_tables(self) -> list[Table]:
        candidates: list[Candidate] = components(self._system, "leases")
        return with_age([leaders_table(candidates, self._holders.get())], self._holders) if candidates else []

    async def _read_holders(self) -> dict[Candidate, ClaimHolder | None]:
        candidates: list[Candidate] = components(self._system, "leases")
        return {each: await each.lock.holder() for each in candidates}

    def _clients(self) -> list[ChannelClient]:
        """Return the given client, or else one of the system's for each store and cluster."""
        if self._sources.channels is not None:
            return [self._sources.channels]
        clients: list[ChannelClient] = components(self._system, "channels")
        return [*{(each.stores.control.uid, each.stores.cluster): each for each in clients}.values()]

    async def _read_channels(self) -> list[Table]:
        clients = self._clients()
        return [
            channels_table(await each.channels(), f"Channels of {each.stores.cluster}" if clients[1:] else "Channels")
            for each in clients
        ]


def _schedule_of(task: Cell) -> Schedule | None:
    """Return the schedule of a `ScheduledTask`. While one restarts after a failed run, only its arguments have it."""
    sources = getattr(task.original_instance, "schedule", None), *task.body.args
    return next((each for each in sources if isinstance(each, Schedule)), None)
