"""What happens on the connections of a server, counted."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from transport.beanstalk import (
    Bury,
    Delete,
    Ignore,
    Kick,
    ListTubes,
    ListTubesWatched,
    ListTubeUsed,
    PauseTube,
    Peek,
    PeekBuried,
    PeekDelayed,
    PeekReady,
    Put,
    RefusedPut,
    Release,
    Reserve,
    ReserveWithTimeout,
    Stats,
    StatsJob,
    StatsTube,
    Touch,
    Use,
    Watch,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

COUNTED: Final[dict[str, type[object]]] = {
    "cmd-put": Put, "cmd-peek": Peek, "cmd-peek-ready": PeekReady, "cmd-peek-delayed": PeekDelayed,
    "cmd-peek-buried": PeekBuried, "cmd-reserve": Reserve, "cmd-reserve-with-timeout": ReserveWithTimeout,
    "cmd-delete": Delete, "cmd-release": Release, "cmd-use": Use, "cmd-watch": Watch, "cmd-ignore": Ignore,
    "cmd-bury": Bury, "cmd-kick": Kick, "cmd-touch": Touch, "cmd-stats": Stats, "cmd-stats-job": StatsJob,
    "cmd-stats-tube": StatsTube, "cmd-list-tubes": ListTubes, "cmd-list-tube-used": ListTubeUsed,
    "cmd-list-tubes-watched": ListTubesWatched, "cmd-pause-tube": PauseTube,
}  # fmt: skip
"""The figures of `stats` that count commands, in their order."""


@final
class ConnectionCounters:
    """Counts for `stats`. What is over is counted on when a frontend has crashed; what is now is counted by sessions,
    which take themselves out at their end."""

    __slots__ = ("commands", "connections", "producers", "total_connections", "waiting", "workers")

    def __init__(self) -> None:
        self.commands: dict[type[object], int] = {}
        self.connections: int = 0
        self.producers: int = 0
        self.workers: int = 0
        self.waiting: int = 0
        self.total_connections: int = 0

    def count(self, commands: Iterable[object]) -> None:
        """Commands are about to be answered, or were."""
        counts = self.commands
        for command in commands:
            kind = command.__class__
            counts[kind] = counts.get(kind, 0) + 1

    def figures(self) -> list[tuple[str, object]]:
        """The commands by name."""
        counts = dict(self.commands)
        counts[Put] = counts.get(Put, 0) + counts.get(RefusedPut, 0)
        return [(name, counts.get(kind, 0)) for name, kind in COUNTED.items()]
