"""A sans-I/O parser for the beanstalkd 1.13 protocol.

Feed received bytes to a `CommandParser` to get immutable command objects. Invalid input never raises: it becomes a
`Refused` that carries the error reply, so a server can answer pipelined commands in order.
"""

from __future__ import annotations

from ._commands import (
    Bury,
    Command,
    Delete,
    Ignore,
    Kick,
    KickJob,
    ListTubes,
    ListTubesWatched,
    ListTubeUsed,
    PauseTube,
    Peek,
    PeekBuried,
    PeekDelayed,
    PeekReady,
    Put,
    Quit,
    Refused,
    RefusedPut,
    Release,
    Reserve,
    ReserveJob,
    ReserveWithTimeout,
    Stats,
    StatsJob,
    StatsTube,
    Touch,
    Use,
    Watch,
)
from ._lines import LONGEST_NAME, MAX_UINT32, is_tube_name, read_line
from ._parser import LONGEST_LINE, MAX_JOB_SIZE, CommandParser

__all__ = [
    "LONGEST_LINE",
    "LONGEST_NAME",
    "MAX_JOB_SIZE",
    "MAX_UINT32",
    "Bury",
    "Command",
    "CommandParser",
    "Delete",
    "Ignore",
    "Kick",
    "KickJob",
    "ListTubeUsed",
    "ListTubes",
    "ListTubesWatched",
    "PauseTube",
    "Peek",
    "PeekBuried",
    "PeekDelayed",
    "PeekReady",
    "Put",
    "Quit",
    "Refused",
    "RefusedPut",
    "Release",
    "Reserve",
    "ReserveJob",
    "ReserveWithTimeout",
    "Stats",
    "StatsJob",
    "StatsTube",
    "Touch",
    "Use",
    "Watch",
    "is_tube_name",
    "read_line",
]
