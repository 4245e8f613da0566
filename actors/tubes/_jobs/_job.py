"""A job, and what is kept of it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal

from lifecycle._util._struct import Struct

if TYPE_CHECKING:
    from ._tube import Tube

JobState = Literal["ready", "offered", "reserved", "delayed", "buried"]
"""*offered* is a ready job that is kept for a guest who may not want it any more."""

URGENT: Final = 1024
"""A job with a priority below this is called urgent in the figures."""

ID_BITS: Final = 64
ID_MASK: Final = 2**ID_BITS - 1


class Job(Struct, gc=False):
    """A job in a tube. Times are seconds on the owner's clock.

    Nothing that it refers to refers to it in turn, so the garbage collector need not look at a million of them.
    """

    id: int
    tube: Tube
    priority: int
    delay: int
    """As it was given last; also when the job is ready."""
    ttr: int
    """Seconds that a worker has for it."""
    body: bytes
    created: float
    state: JobState = "ready"
    due: float = 0.0
    """When it is *delayed*, the time at which it is ready; *reserved*, at which it is taken back; *buried*, its place
    among the buried ones."""
    reserves: int = 0
    timeouts: int = 0
    releases: int = 0
    buries: int = 0
    kicks: int = 0
    file: int = 0
    """The log file that it is in; 0 without a log."""


def rank(job: Job) -> int:
    """Where a job stands among the ready ones of all tubes: the least is the next. By priority, then by id."""
    return job.priority << ID_BITS | job.id


def rank_of(priority: int, id: int) -> int:
    """The same, of a job that is elsewhere."""
    return priority << ID_BITS | id
