"""What a store needs of a log."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from ._job import Job


class Journal(Protocol):
    """Notes what happens to jobs. Sync: what is noted is written, and made durable, afterwards by somebody else.

    A job is noted as it is after the change.
    """

    def admits(self, size: int) -> bool:
        """Whether there is room for a change of a job, or, with a `size`, for a new one whose name of the tube and body
        have so many bytes together. There always is for deletions."""
        ...

    def put(self, job: Job) -> None:
        """A new job."""
        ...

    def change(self, job: Job) -> None:
        """A job has another state or priority."""
        ...

    def delete(self, job: Job) -> None:
        """A job is gone."""
        ...
