"""Parsed beanstalk commands.

The parser validates numbers and names, and produces `Refused` for invalid input. Sizes are in bytes, durations are
integer seconds, and tube names are raw bytes.
"""

from typing import Final

from lifecycle._util._contents import struct_repr
from lifecycle._util._struct import Struct

# The error replies that the parser produces.
BAD_FORMAT: Final = b"BAD_FORMAT\r\n"
UNKNOWN_COMMAND: Final = b"UNKNOWN_COMMAND\r\n"
EXPECTED_CRLF: Final = b"EXPECTED_CRLF\r\n"
JOB_TOO_BIG: Final = b"JOB_TOO_BIG\r\n"


class Put(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `put` command: add a job to the used tube. `delay` and `ttr` (time to run) are in seconds."""

    priority: int
    delay: int
    ttr: int
    body: bytes

    def __repr__(self) -> str:
        return struct_repr(self, "body")


class Use(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `use` command: select the tube for later put, kick and peek commands."""

    tube: bytes


class Reserve(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `reserve` command: take the next job from the watched tubes, waiting indefinitely."""


class ReserveWithTimeout(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `reserve-with-timeout` command: like `Reserve`, but wait at most `timeout` seconds."""

    timeout: int


class ReserveJob(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `reserve-job` command: reserve a job by ID, in any tube."""

    id: int


class Delete(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `delete` command: remove a job unless another client has reserved it."""

    id: int


class Release(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `release` command: requeue a reserved job with a new priority, after `delay` seconds."""

    id: int
    priority: int
    delay: int


class Bury(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `bury` command: withhold a reserved job from delivery until it is kicked."""

    id: int
    priority: int


class Touch(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `touch` command: restart the time to run of a reserved job."""

    id: int


class Watch(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `watch` command: add a tube to the watch list."""

    tube: bytes


class Ignore(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `ignore` command: remove a tube from the watch list."""

    tube: bytes


class Peek(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `peek` command: read a job by ID without reserving it."""

    id: int


class PeekReady(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `peek-ready` command: read the used tube's next ready job."""


class PeekDelayed(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `peek-delayed` command: read the used tube's delayed job that is due first."""


class PeekBuried(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `peek-buried` command: read the used tube's longest-buried job."""


class Kick(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `kick` command: make up to `bound` buried jobs of the used tube ready, or delayed jobs if none are buried."""

    bound: int


class KickJob(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `kick-job` command: make one buried or delayed job ready."""

    id: int


class PauseTube(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `pause-tube` command: suspend delivery from a tube for `delay` seconds."""

    tube: bytes
    delay: int


class Stats(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `stats` command: get the server's statistics."""


class StatsTube(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `stats-tube` command: get a tube's statistics."""

    tube: bytes


class StatsJob(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `stats-job` command: get a job's statistics."""

    id: int


class ListTubes(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `list-tubes` command: list all tubes."""


class ListTubeUsed(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `list-tube-used` command: get the name of the used tube."""


class ListTubesWatched(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `list-tubes-watched` command: list the watched tubes."""


class Quit(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """The `quit` command: close the connection."""


class Refused(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """An unknown or invalid command, with the error reply to send."""

    reply: bytes


class RefusedPut(Refused, frozen=True, gc=False, array_like=True, tag=True):
    """A rejected `put`, such as one whose body is too large or lacks its CRLF."""


Command = (
    Put | Use | Reserve | ReserveWithTimeout | ReserveJob | Delete | Release | Bury | Touch | Watch | Ignore
    | Peek | PeekReady | PeekDelayed | PeekBuried | Kick | KickJob | PauseTube
    | Stats | StatsTube | StatsJob | ListTubes | ListTubeUsed | ListTubesWatched | Quit | Refused
)  # fmt: skip
"""Any result of `CommandParser.receive`."""
