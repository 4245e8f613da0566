"""A job as it was kept, in a log or of an owner that has crashed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from lifecycle._util._struct import Struct

from ._job import Job

if TYPE_CHECKING:
    from collections.abc import Iterable

    from ._tube import Tube

SavedState = Literal["ready", "delayed", "buried"]
"""What was reserved or offered is ready again."""


class SavedJob(Struct, frozen=True, gc=False):
    """All that a job is made of again. Times are seconds on the clock of the owner that takes it in."""

    id: int
    tube: bytes
    priority: int
    delay: int
    ttr: int
    body: bytes
    created: float
    state: SavedState = "ready"
    due: float = 0.0
    """When it is ready, if it is delayed; its place, if it is buried."""
    reserves: int = 0
    timeouts: int = 0
    releases: int = 0
    buries: int = 0
    kicks: int = 0
    file: int = 0


def save(job: Job) -> SavedJob:
    """What is to be kept of a job."""
    state: SavedState = job.state if job.state in ("delayed", "buried") else "ready"
    return SavedJob(
        job.id, job.tube.name, job.priority, job.delay, job.ttr, job.body, job.created, state, job.due,
        job.reserves, job.timeouts, job.releases, job.buries, job.kicks, job.file,
    )  # fmt: skip


def restored(kept: SavedJob, tube: Tube) -> Job:
    """The job again, in its tube."""
    return Job(
        kept.id, tube, kept.priority, kept.delay, kept.ttr, kept.body, kept.created, kept.state, kept.due,
        kept.reserves, kept.timeouts, kept.releases, kept.buries, kept.kicks, kept.file,
    )  # fmt: skip


def in_order(jobs: Iterable[SavedJob]) -> list[SavedJob]:
    """The order in which a store is to take them in: the buried ones as they were buried."""
    return sorted(jobs, key=lambda job: (job.state == "buried", job.due if job.state == "buried" else job.id))
