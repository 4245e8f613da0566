"""Connection and command counters for `stats`."""

from collections.abc import Iterable
from typing import Final, final, get_args

from transport._beanstalk import (
    Bury,
    Command,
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

COUNTED: Final[dict[str, type[object]]] = {
    "cmd-put": Put, "cmd-peek": Peek, "cmd-peek-ready": PeekReady, "cmd-peek-delayed": PeekDelayed,
    "cmd-peek-buried": PeekBuried, "cmd-reserve": Reserve, "cmd-reserve-with-timeout": ReserveWithTimeout,
    "cmd-delete": Delete, "cmd-release": Release, "cmd-use": Use, "cmd-watch": Watch, "cmd-ignore": Ignore,
    "cmd-bury": Bury, "cmd-kick": Kick, "cmd-touch": Touch, "cmd-stats": Stats, "cmd-stats-job": StatsJob,
    "cmd-stats-tube": StatsTube, "cmd-list-tubes": ListTubes, "cmd-list-tube-used": ListTubeUsed,
    "cmd-list-tubes-watched": ListTubesWatched, "cmd-pause-tube": PauseTube,
}  # fmt: skip
"""The command counters of `stats`, in reply order."""


@final
class ConnectionCounters:
    """Connection statistics. Totals survive a frontend crash; each session decrements the gauges when it exits."""

    __slots__ = ("commands", "connections", "producers", "total_connections", "waiting", "workers")

    def __init__(self) -> None:
        self.commands: dict[type[object], int] = dict.fromkeys((*get_args(Command), RefusedPut), 0)
        self.connections: int = 0
        self.producers: int = 0
        self.workers: int = 0
        self.waiting: int = 0
        self.total_connections: int = 0

    def count(self, commands: Iterable[object]) -> None:
        """Increment the counter of each command."""
        counts = self.commands
        for command in commands:
            counts[type(command)] += 1

    def stats(self) -> list[tuple[str, object]]:
        """Return the command counters with their `stats` names."""
        counts = dict(self.commands)
        counts[Put] += counts[RefusedPut]
        return [(name, counts[kind]) for name, kind in COUNTED.items()]
