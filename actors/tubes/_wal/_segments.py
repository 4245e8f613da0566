"""Background preallocation, compaction and deletion of log segments.

Compaction copies live jobs from the oldest segment to the newest, so that the oldest can be deleted.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from math import inf
from typing import Final, final

import trio

from lifecycle._util._logs import get_logger
from lifecycle._util._recovery_log import RecoveryLog
lazy from actors.tubes._job_store._job import Job
lazy from lifecycle import RunBlocking

from ._records import JOB_SIZE, SEGMENT_OVERHEAD
lazy from ._buffer import WalBuffer
lazy from ._files import LogDirectory, LogFile

MAX_STEP_JOBS: Final = 2000
MAX_STEP_BYTES: Final = 512 * 1024
"""Limits per compaction step, which blocks the event loop."""

BASE_STEP_BYTES: Final = 32 * 1024
"""Record bytes relocated per step when clients are idle. A reply can wait for two steps."""

RETRY_INTERVAL: Final = 1.0
"""Seconds between retries when disk space or file descriptors have run out."""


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


@final
class SegmentManager:
    """The manager of a log's disk space. `run` does the I/O; other methods only wake it or wait for it."""

    def __init__(self, buffer: WalBuffer, log_dir: LogDirectory, file_size: int, last_number: int) -> None:
        self.obsolete: deque[tuple[int, LogFile]] = deque()
        """Segments to delete, each with the commit group that must be fsynced first."""
        self.is_full: bool = False
        """Whether the last attempt to create a segment failed."""
        self.compactor: Compactor = Compactor(buffer, {})
        self._buffer = buffer
        self._log_dir = log_dir
        self._file_size = file_size
        self._last_number = last_number
        self._needed = 0
        self._retry = -inf
        self._recovery = RecoveryLog(get_logger("tenure.tubes"))
        self._is_over = False
        self._wanted = trio.lowlevel.ParkingLot()
        self._changed = trio.lowlevel.ParkingLot()

    async def wait_for_space(self, size: int) -> bool:
        """See `SlotLog.wait_for_space`."""
        while not self._buffer.admits(size):
            if self._is_over or (self.is_full and not self._can_reclaim()):
                return False
            if not self.is_full:
                self._needed = max(self._needed, size)
                self._wanted.unpark_all()
            with trio.move_on_after(RETRY_INTERVAL):
                await self._changed.park()
        return True

    def _can_reclaim(self) -> bool:
        """Return whether compaction is about to free space on a full disk."""
        return bool(self.obsolete) or (self.compactor.is_wanted(True) and not self.compactor.is_stuck)

    def check(self) -> None:
        """Wake `run` if a segment must be created or deleted. Called after each write."""
        if self.obsolete or self._needs_space() or self._has_surplus():
            self._wanted.unpark_all()

    def end(self) -> None:
        """Mark the manager as stopped and wake the tasks that wait for space."""
        self._is_over = True
        self._changed.unpark_all()

    async def run(self, call: RunBlocking, make_durable: Callable[[int], Awaitable[bool]]) -> None:
        """Create and delete segments until cancelled.

        `make_durable` fsyncs a commit group, or returns False if the group is not written yet.
        """
        while True:
            if self.is_full and trio.current_time() >= self._retry:
                self.is_full = False
            if self.obsolete and await make_durable(self.obsolete[0][0]):
                await self._remove(call, self.obsolete[0][1].number)
                self.obsolete.popleft()
                self.is_full = False
                self._changed.unpark_all()
            elif not self.is_full and self._needs_space():
                await self._add(call)
            elif not self._needed and self._has_surplus():
                await self._drop(call)
            else:
                self._needed = 0
                with trio.move_on_at(self._retry if self.is_full else inf):
                    await self._wanted.park()

    def _needs_space(self) -> bool:
        buffer = self._buffer
        return buffer.margin() < self._file_size // 4 or (self._needed > 0 and not buffer.admits(self._needed))

    def _has_surplus(self) -> bool:
        buffer = self._buffer
        return len(buffer.ahead) > 1 and buffer.margin() - buffer.ahead[-1].capacity > self._file_size

    async def _add(self, call: RunBlocking) -> None:
        size = max(self._file_size, self._needed + JOB_SIZE + SEGMENT_OVERHEAD)
        is_retry = self._retry > -inf
        file = await call(self._log_dir.create_segment, self._last_number + 1, size, is_retry)
        if file is None:
            self._recovery.failed("create")
            self.is_full = True
            self._retry = trio.current_time() + RETRY_INTERVAL
            self._needed = 0
        else:
            self._recovery.succeeded("create", "Can create log files in %s again", self._log_dir.path)
            self._last_number = file.number
            self._retry = -inf
            self._log_dir.add_ahead(self._buffer.ahead, file)
            self._buffer.recount()
        self._changed.unpark_all()
        self._buffer.wake()  # compaction may now be possible, or necessary

    async def _drop(self, call: RunBlocking) -> None:
        file = self._buffer.ahead.pop()
        self._buffer.recount()
        file.file.close()
        await self._remove(call, file.number)
        self._last_number -= 1

    async def _remove(self, call: RunBlocking, number: int) -> None:
        while not await call(self._log_dir.try_remove, number):  # noqa: ASYNC110 (no event signals a free descriptor)
            await trio.sleep(RETRY_INTERVAL)
