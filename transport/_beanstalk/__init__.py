"""A sans-I/O parser for the beanstalkd 1.13 protocol.

Feed received bytes to a `CommandParser` to get immutable command objects. Invalid input never raises: it becomes a
`Refused` that carries the error reply, so a server can answer pipelined commands in order.
"""

from ._commands import (
    Bury as Bury,
    Command as Command,
    Delete as Delete,
    Ignore as Ignore,
    Kick as Kick,
    KickJob as KickJob,
    ListTubes as ListTubes,
    ListTubesWatched as ListTubesWatched,
    ListTubeUsed as ListTubeUsed,
    PauseTube as PauseTube,
    Peek as Peek,
    PeekBuried as PeekBuried,
    PeekDelayed as PeekDelayed,
    PeekReady as PeekReady,
    Put as Put,
    Quit as Quit,
    Refused as Refused,
    RefusedPut as RefusedPut,
    Release as Release,
    Reserve as Reserve,
    ReserveJob as ReserveJob,
    ReserveWithTimeout as ReserveWithTimeout,
    Stats as Stats,
    StatsJob as StatsJob,
    StatsTube as StatsTube,
    Touch as Touch,
    Use as Use,
    Watch as Watch,
)
from ._lines import (
    LONGEST_NAME as LONGEST_NAME,
    MAX_UINT32 as MAX_UINT32,
    is_tube_name as is_tube_name,
    read_line as read_line,
)
from ._parser import LONGEST_LINE as LONGEST_LINE, MAX_JOB_SIZE as MAX_JOB_SIZE, CommandParser as CommandParser
