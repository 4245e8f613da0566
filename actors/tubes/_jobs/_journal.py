"""The interface between the job store and the write-ahead log."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from ._job import Job


class Journal(Protocol):
    """A synchronous recorder of job changes, called after each change. Writes and fsyncs happen later."""

    def admits(self, size: int) -> bool:
        """Return whether there is space for a new job with `size` bytes of tube name and body.

        A size of 0 asks about a state change. Space for deletions is always available.
        """
        ...

    def put(self, job: Job) -> None:
        """Record a new job."""
        ...

    def change(self, job: Job) -> None:
        """Record a change of state or priority."""
        ...

    def delete(self, job: Job) -> None:
        """Record a deletion."""
        ...
