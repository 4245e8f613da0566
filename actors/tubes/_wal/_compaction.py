"""Log compaction: live jobs are copied from the oldest segment to the newest, so that the oldest can be deleted."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from ._records import JOB_SIZE

if TYPE_CHECKING:
    from collections.abc import Mapping

    from actors.tubes._jobs._job import Job

    from ._buffer import WalBuffer
    from ._files import LogFile

MAX_STEP_JOBS: Final = 2000
MAX_STEP_BYTES: Final = 512 * 1024
"""Limits per compaction step, which blocks the event loop."""

BASE_STEP_BYTES: Final = 32 * 1024
"""Record bytes relocated per step when clients are idle. A reply can wait for two steps."""


@final
class Compactor:
    """An incremental, sans-I/O log compactor."""

    __slots__ = ("_buffer", "_jobs", "_next", "is_stuck")

    def __init__(self, buffer: WalBuffer, jobs: Mapping[int, Job]) -> None:
        self._buffer = buffer
        self._jobs = jobs
        self._next = 0
        self.is_stuck: bool = False
        """Whether the last step ran out of space."""

    def is_wanted(self, is_full: bool) -> bool:
        """Return whether sealed segments exceed twice the live data or, on a full disk, a segment can be freed."""
        buffer = self._buffer
        oldest = buffer.used[0] if buffer.used else None
        if oldest is None or not oldest.is_sealed:
            return False
        return buffer.old > 2 * buffer.live or (is_full and buffer.garbage > oldest.used)

    def step(self) -> LogFile | None:
        """Relocate some jobs from the oldest segment, stopping early if space runs out.

        The step grows with the pending commit group, so that compaction keeps up with the clients.
        Returns the segment once it has no live jobs. It may be deleted after all records so far are fsynced.
        """
        buffer, jobs = self._buffer, self._jobs
        self.is_stuck = True
        oldest = buffer.used[0]
        number, ids = oldest.number, oldest.ids
        capacity = min(MAX_STEP_BYTES, BASE_STEP_BYTES + buffer.pending_bytes)
        last = min(len(ids), self._next + MAX_STEP_JOBS)
        while self._next < last and capacity > 0:
            job = jobs.get(ids[self._next])
            if job is not None and job.file == number:
                if not buffer.move(job):
                    return None
                capacity -= JOB_SIZE + len(job.body)
            self._next += 1
        if self._next == len(ids) and not buffer.raise_floor(number + 1):
            return None
        self.is_stuck = False
        if self._next < len(ids):
            return None
        self._next = 0
        buffer.old -= oldest.used
        return buffer.used.popleft()
