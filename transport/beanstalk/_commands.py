"""The commands of the beanstalk protocol, as the clients mean them.

Numbers are in range, names are valid: what is not never becomes a command, but a `Refused`. Sizes are bytes, times
whole seconds, names of tubes the bytes that were sent.
"""

from __future__ import annotations

from typing import TypeAlias

from lifecycle._util._struct import Struct


class Put(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Put a job into the used tube."""

    priority: int
    delay: int
    ttr: int
    body: bytes


class Use(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Put jobs into this tube from now on."""

    tube: bytes


class Reserve(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Take the next job of the watched tubes; wait for one without end."""


class ReserveWithTimeout(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Take the next job of the watched tubes; wait for one so long at most."""

    timeout: int


class ReserveJob(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Take this job, in whatever tube it is."""

    id: int


class Delete(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Remove a job: one that is reserved by the client, or by nobody."""

    id: int


class Release(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Give a reserved job back."""

    id: int
    priority: int
    delay: int


class Bury(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Put a reserved job aside until it is kicked."""

    id: int
    priority: int


class Touch(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Ask for the whole time to run again, for a reserved job."""

    id: int


class Watch(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Reserve from this tube too."""

    tube: bytes


class Ignore(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Reserve from this tube no more."""

    tube: bytes


class Peek(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Look at a job."""

    id: int


class PeekReady(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Look at the next ready job of the used tube."""


class PeekDelayed(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Look at the delayed job of the used tube that is ready first."""


class PeekBuried(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Look at the job of the used tube that was buried first."""


class Kick(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Make jobs of the used tube ready: buried ones, or delayed ones if none are buried; so many at most."""

    bound: int


class KickJob(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Make this buried or delayed job ready."""

    id: int


class PauseTube(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Let nothing be reserved from a tube for a time."""

    tube: bytes
    delay: int


class Stats(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Ask for the figures of the server."""


class StatsTube(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Ask for the figures of a tube."""

    tube: bytes


class StatsJob(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Ask for the figures of a job."""

    id: int


class ListTubes(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Ask for all tubes."""


class ListTubeUsed(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Ask for the used tube."""


class ListTubesWatched(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Ask for the watched tubes."""


class Quit(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """Close the connection."""


class Refused(Struct, frozen=True, gc=False, array_like=True, tag=True):
    """What is no command, or none that can be carried out, and the reply to it."""

    reply: bytes


class RefusedPut(Refused, frozen=True, gc=False, array_like=True, tag=True):
    """A job that is not taken, because of what it is."""


Command: TypeAlias = (
    Put | Use | Reserve | ReserveWithTimeout | ReserveJob | Delete | Release | Bury | Touch | Watch | Ignore
    | Peek | PeekReady | PeekDelayed | PeekBuried | Kick | KickJob | PauseTube
    | Stats | StatsTube | StatsJob | ListTubes | ListTubeUsed | ListTubesWatched | Quit | Refused
)  # fmt: skip
"""What a client can send."""
