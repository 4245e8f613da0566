"""Job snapshots, recovered from a log or from a crashed owner."""

from collections.abc import Iterable
from operator import attrgetter
from typing import Literal

from lifecycle._util._struct import Struct, asdict

from ._job import Job
lazy from ._tube import Tube

SavedState = Literal["ready", "delayed", "buried"]
"""Reserved and offered jobs are saved as ready."""


class SavedJob(Struct, frozen=True, gc=False):
    """An immutable job snapshot. Times are seconds on the clock of the owner that restores it."""

    id: int
    tube: bytes
    priority: int
    delay: int
    ttr: int
    body: bytes
    created: float
    state: SavedState = "ready"
    due: float = 0.0
    """The ready time if delayed, or the burial sequence number if buried."""
    reserves: int = 0
    timeouts: int = 0
    releases: int = 0
    buries: int = 0
    kicks: int = 0
    file: int = 0


def save(job: Job) -> SavedJob:
    """Take a snapshot of a job."""
    state: SavedState = job.state if job.state in ("delayed", "buried") else "ready"
    fields = asdict(job)
    fields.update(tube=job.tube.name, state=state)
    return SavedJob(**fields)


def restored(kept: SavedJob, tube: Tube) -> Job:
    """Rebuild a job in `tube` from a snapshot."""
    return Job(
        kept.id,
        tube,
        priority=kept.priority,
        delay=kept.delay,
        ttr=kept.ttr,
        body=kept.body,
        created=kept.created,
        state=kept.state,
        due=kept.due,
        reserves=kept.reserves,
        timeouts=kept.timeouts,
        releases=kept.releases,
        buries=kept.buries,
        kicks=kept.kicks,
        file=kept.file,
    )


def in_order(jobs: Iterable[SavedJob]) -> list[SavedJob]:
    """Sort jobs for `TubeStore.restore`: by ID, with buried jobs last in burial order."""
    buried: list[SavedJob] = []
    others: list[SavedJob] = []
    for job in jobs:
        (buried if job.state == "buried" else others).append(job)
    # A compound sort key would allocate a tuple for every job.
    others.sort(key=attrgetter("id"))
    others += sorted(buried, key=attrgetter("due"))
    return others
