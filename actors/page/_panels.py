"""Components that have more to show than an actor: those found in the tree, and those that the page was given."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any, Final, Literal, TypeAlias, final

import attrs
import trio

from lifecycle._util._struct import replace

from ._tables import Table, channels_table, leases_table, nodes_table, schedules_table, tubes_table

if TYPE_CHECKING:
    from actors._core._cell import Cell
    from actors.mq import KvClient
    from leases import LeaseManager
    from lifecycle import Schedules, ServiceLifecycle

PartName: TypeAlias = Literal["tubes", "channels", "schedules", "leases", "nodes"]

Found: TypeAlias = "dict[PartName, list[Cell]]"
"""The actors of the tree that have such a part."""

TITLES: Final[dict[PartName, str]] = {
    "channels": "Channels",
    "tubes": "Tubes",
    "schedules": "Schedules",
    "leases": "Leases",
    "nodes": "Nodes",
}

_PLACES: Final[dict[tuple[str, str], PartName]] = {
    ("actors.tubes._owner._owner", "Owner"): "tubes",
    ("actors.scheduled", "ScheduledTask"): "schedules",
    ("actors.keepalive", "LeaseKeepalive"): "leases",
    ("actors.node._keeper", "NodeKeeper"): "nodes",
}
"""By module and name: to look for a component does not load it."""

SURVEY_EVERY: Final = 5.0
"""Seconds between two looks into the store of the channels, which costs it some calls for each of them."""

_log = logging.getLogger("tenure.page")


def part_of(made: type[object]) -> PartName | None:
    """What part the objects of a class have, if any."""
    for cls in made.__mro__:
        part = _PLACES.get((cls.__module__, cls.__qualname__))
        if part is not None:
            return part
    return None


@attrs.frozen(kw_only=True)
class PageSources:
    """What the page shows beside what it finds in the tree: tubes, schedules that are actors, lease managers that an
    actor runs, and nodes."""

    channels: KvClient | None = None
    """All channels of its cluster are shown, and looked up every five seconds while somebody sees them."""

    schedules: Schedules | None = None
    leases: LeaseManager | None = None

    service: ServiceLifecycle | None = None
    """Its probes are answered on the port of the page, as by `transport.ProbeServer`, for as long as the page is there.
    """


@final
class Panels:
    """Reads the parts when somebody looks at them."""

    def __init__(self, sources: PageSources) -> None:
        self._sources = sources
        self._channels = Table("Channels", "reading", (), ())
        self._wanted = trio.Event()

    async def run(self) -> None:
        """Read the channels when somebody sees them, and not too often, until cancelled."""
        while True:
            await self._wanted.wait()
            self._wanted = trio.Event()
            await self._survey()
            await trio.sleep(SURVEY_EVERY)

    def tabs(self, found: Found) -> list[tuple[PartName, str]]:
        """The names and titles of the parts that there are."""
        sources = self._sources
        given = {"channels": sources.channels, "schedules": sources.schedules, "leases": sources.leases}
        there = {*found, *(name for name, source in given.items() if source is not None)}
        return [(name, title) for name, title in TITLES.items() if name in there]

    def read(self, name: PartName, found: Found) -> list[Table]:
        """The tables of a part as it is now. Sync."""
        made: list[Any] = [cell.original_instance for cell in found.get(name, ()) if cell.original_instance is not None]
        sources = self._sources
        match name:
            case "tubes" if made:
                return [tubes_table(tube for owner in made for tube in owner.tubes)]
            case "schedules":
                seen = [actor.schedule.snapshot() for actor in made]
                return [schedules_table([*seen, *(sources.schedules.snapshot() if sources.schedules else ())])]
            case "leases":
                managers = dict.fromkeys([*(actor.manager for actor in made), sources.leases])
                return [leases_table(manager.snapshot()) for manager in managers if manager is not None]
            case "nodes":
                from actors.node._snapshot import look

                return [nodes_table(look(actor.node)) for actor in made]
            case "channels" if sources.channels is not None:
                self._wanted.set()
                return [self._channels]
            case _:
                return []

    async def _survey(self) -> None:
        client = self._sources.channels
        assert client is not None
        try:
            self._channels = channels_table(await client.channels())
        except Exception as exc:  # whatever the store raises: the page goes on, and says so
            _log.debug("the channels cannot be read", exc_info=exc)
            self._channels = replace(self._channels, note=f"as they were: the store cannot be read now ({exc})")
