"""The in-memory job and its delivery order."""

from __future__ import annotations

from typing import Final, Literal

from lifecycle._util._struct import Struct

lazy from ._tube import Tube

JobState = Literal["ready", "offered", "reserved", "delayed", "buried"]
"""An *offered* job is ready, but held for a client that waits on several owners and may decline it."""

URGENT: Final = 1024
"""Jobs with a priority below this value count as urgent in statistics."""

ID_BITS: Final = 64
ID_MASK: Final = 2**ID_BITS - 1


class Job(Struct, gc=False):
    """A job in a tube. Times are seconds on the owner's clock.

    Jobs are not tracked by the garbage collector, so that it does not have to scan a large backlog.
    """

    id: int
    tube: Tube
    priority: int
    delay: int
    """The delay of the last put or release, retained after it has elapsed."""
    ttr: int
    """Time to run: seconds until a reservation expires."""
    body: bytes
    created: float
    state: JobState = "ready"
    due: float = 0.0
    """The ready time if *delayed*, the expiry time if *reserved*, or the burial sequence number if *buried*."""
    reserves: int = 0
    timeouts: int = 0
    releases: int = 0
    buries: int = 0
    kicks: int = 0
    file: int = 0
    """The log segment that holds the job's full record, or 0 without a log."""


def rank(job: Job) -> int:
    """Return the job's delivery order as one integer: by priority, then by ID, lowest first."""
    return job.priority << ID_BITS | job.id


def rank_of(priority: int, id: int) -> int:
    """Return the `rank` for a priority and job ID."""
    return priority << ID_BITS | id
