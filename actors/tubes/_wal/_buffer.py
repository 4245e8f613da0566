"""Sans-I/O record encoding and space accounting for the write-ahead log.

Disk space is preallocated in whole segments. Enough of it stays reserved to delete every job, to change each job once,
and to compact the oldest segment. Workers can therefore empty the queue on a full disk.
"""

from array import array
from collections import deque
from collections.abc import Iterable
from typing import Final

from xxhash import xxh3_64_intdigest

lazy from actors.tubes._job_store._job import Job

from ._files import Chunk, LogFile
from ._records import (
    CHANGE,
    CHANGE_SIZE,
    DELETE,
    DELETE_SIZE,
    END_SIZE,
    FLOOR_SIZE,
    HEADER_SIZE,
    JOB,
    JOB_SIZE,
    MARK_SIZE,
    STATE_NUMBERS,
    end_record,
    floor_record,
    job_record,
    mark_record,
    pack_change,
    pack_delete,
    pack_new,
    pack_sum,
)
lazy from ._replay import Replay

RESERVED_PER_JOB: Final = DELETE_SIZE + CHANGE_SIZE
"""Bytes reserved per job for one change and its deletion."""
PUT_OVERHEAD: Final = 3 * JOB_SIZE + RESERVED_PER_JOB
"""The fixed part of a new job's worst-case space cost.

Its record counts three times, as do its name and body: once for the write and twice for the compaction reserve.
"""


class WalBuffer:
    """A `Journal` that encodes records in order and assigns them to segments. `take` returns the next commit group."""

    __slots__ = (
        "_chunks",
        "_count",
        "_current",
        "_first",
        "_free",
        "_ids",
        "_left",
        "_max_file_size",
        "_number",
        "_offset",
        "_parts",
        "_seed",
        "_start",
        "ahead",
        "floor",
        "highest",
        "is_idle",
        "live",
        "moved",
        "old",
        "position",
        "used",
    )

    def __init__(self, replay: Replay, used: Iterable[LogFile], ahead: Iterable[LogFile], offset: float) -> None:
        self.used: deque[LogFile] = deque(used)
        """Segments with records, oldest first. New records go into the last one."""
        self.ahead: deque[LogFile] = deque(ahead)
        """Empty preallocated segments, in order of use."""
        self.old: int = sum(one.used for one in self.used if one.is_sealed)
        """Total bytes in sealed segments."""
        self.floor: int = replay.floor
        """The number of the oldest segment that recovery needs."""
        self.highest: int = replay.highest
        """The highest job ID recorded, including deleted jobs."""
        self.position: int = 0
        """The number of changes recorded since the log was opened."""
        self.moved: int = 0
        """The number of jobs relocated by compaction."""
        self.is_idle: bool = False
        """Whether the next record must call `wake`."""
        self.live: int = sum(JOB_SIZE + len(job.tube) + len(job.body) for job in replay.jobs.values())
        """The size in bytes of one full record for every live job."""
        self._offset = offset
        self._count = len(replay.jobs)
        self._max_file_size = max((one.size for one in self.used), default=0)
        self._chunks: list[Chunk] = []
        self._current: LogFile | None = None
        self._seed = self._number = self._left = self._free = 0
        self._ids: array[int] = array("Q")
        if self.used and not self.used[-1].is_sealed:
            last = self.used[-1]
            last.size = max(last.size, last.used + END_SIZE)  # The file may have been truncated.
            self._switch_to(last, last.size - END_SIZE - last.used)
        self._begin_group()

    def set_offset(self, offset: float) -> None:
        """Set the difference between Unix time and the owner's clock, which a clock step or a suspend changes."""
        self._offset = offset

    def wake(self) -> None:
        """Notify the writer of the first record since `is_idle` was set. Overridden by `SlotLog`."""

    def admits(self, size: int) -> bool:
        """See `Journal`."""
        return 3 * size + PUT_OVERHEAD <= self._free or self._admits(size)

    def fits_batch(self, size: int) -> bool:
        """Return whether a batch of changes totaling `size` bytes is certain to fit."""
        return 3 * size + PUT_OVERHEAD <= self._free

    def put(self, job: Job) -> None:
        """See `Journal`."""
        name, body = job.tube.name, job.body
        size = JOB_SIZE + len(name) + len(body)
        if size > self._left:
            self._roll_over(size)
        self._left -= size
        self._free -= 3 * size + RESERVED_PER_JOB
        self.live += size
        self._count += 1
        number = job.id
        if number > self.highest:
            self.highest = number
        job.file = self._number
        self._ids.append(number)
        if job.state == "ready":
            data = (
                pack_new(size, JOB, number, job.priority, job.delay, job.ttr, job.created + self._offset, len(name))
                + name
                + body
            )
            self._parts += (data, pack_sum(xxh3_64_intdigest(data, self._seed)))
        else:
            self._parts.append(job_record(job, self._seed, self._offset))
        self.position += 1
        if self.is_idle:
            self.wake()

    def change(self, job: Job) -> None:
        """See `Journal`."""
        if self._left < CHANGE_SIZE:
            self._roll_over(CHANGE_SIZE)
        self._left -= CHANGE_SIZE
        self._free -= CHANGE_SIZE
        state = STATE_NUMBERS[job.state]
        due = job.due + self._offset if state == 1 else job.due if state == 2 else 0.0
        data = pack_change(
            CHANGE_SIZE,
            CHANGE,
            job.id,
            job.priority,
            job.delay,
            state,
            due,
            job.reserves,
            job.timeouts,
            job.releases,
            job.buries,
            job.kicks,
        )
        self._parts += (data, pack_sum(xxh3_64_intdigest(data, self._seed)))
        self.position += 1
        if self.is_idle:
            self.wake()

    def delete(self, job: Job) -> None:
        """See `Journal`."""
        if self._left < DELETE_SIZE:
            self._roll_over(DELETE_SIZE)
        self._left -= DELETE_SIZE
        self._free -= DELETE_SIZE
        self.live -= JOB_SIZE + len(job.tube.name) + len(job.body)
        self._count -= 1
        data = pack_delete(DELETE_SIZE, DELETE, job.id)
        self._parts += (data, pack_sum(xxh3_64_intdigest(data, self._seed)))
        self.position += 1
        if self.is_idle:
            self.wake()

    # -- compaction

    @property
    def garbage(self) -> int:
        """The approximate size in bytes of all obsolete records."""
        current = self._current
        return self.old + (0 if current is None else current.size - self._left) - self.live

    def move(self, job: Job) -> bool:
        """Rewrite a job in full so that its old segment is not needed. Return False if there is no space."""
        size = JOB_SIZE + len(job.tube.name) + len(job.body)
        if not self._can_spend(size):
            return False
        if size > self._left:
            self._roll_over(size)
        self._left -= size
        self._free -= size
        job.file = self._number
        self._ids.append(job.id)
        self._parts.append(job_record(job, self._seed, self._offset))
        self.moved += 1
        return True

    def raise_floor(self, floor: int) -> bool:
        """Record that segments below `floor` are obsolete. Return False if there is no space."""
        if not self._can_spend(FLOOR_SIZE):
            return False
        if self._left < FLOOR_SIZE:
            self._roll_over(FLOOR_SIZE)
        self._left -= FLOOR_SIZE
        self._free -= FLOOR_SIZE
        self.floor = floor
        self._parts.append(floor_record(self._seed, floor, self.highest))
        return True

    # -- commit groups

    @property
    def has_pending(self) -> bool:
        """Whether any records are waiting to be written."""
        return bool(self._chunks) or len(self._parts) > self._first

    @property
    def pending_bytes(self) -> int:
        """The size of the records that are waiting to be written."""
        return sum(map(len, self._parts)) + sum(chunk.log.used - chunk.start for chunk in self._chunks)

    def is_small_append(self, limit: int) -> bool:
        """Return whether the pending records take at most `limit` bytes, and neither seal nor start a segment."""
        is_segment_in_use = self._start > HEADER_SIZE  # a group that seals one segment also starts the next
        return is_segment_in_use and sum(map(len, self._parts)) <= limit

    def take(self) -> list[Chunk]:
        """Remove and return the pending records as one commit group."""
        chunks, self._chunks = self._chunks, []
        if len(self._parts) > self._first:
            chunks.append(self._chunk(is_end=False))
        self._begin_group()
        return chunks

    def final_mark(self) -> Chunk | None:
        """Return a closing `MARK` record with the fsynced offset, or None if there is no space for it."""
        return self._chunk(is_end=False) if self._first else None

    def recount(self) -> None:
        """Recompute the free space, for example after segments were added or removed."""
        self._free = min(self._left, self.margin())

    def margin(self, size: int = 0) -> int:
        """Return the unreserved bytes, optionally after adding a job record of `size` bytes to the current segment."""
        count = self._count + (size > 0)
        return self._available_bytes() - size - count * RESERVED_PER_JOB - self._reserve(self.live + size)

    def _available_bytes(self) -> int:
        # The end of each segment may waste up to the size of a change record.
        available = self._left
        for one in self.ahead:
            available += one.capacity - CHANGE_SIZE
        return available

    def _reserve(self, live: int) -> int:
        """Return the bytes needed to compact one segment, including waste at a segment boundary."""
        return min(2 * live, self._max_file_size + self._max_file_size // 4)

    def _admits(self, size: int) -> bool:
        self.recount()
        if not size:
            return self.margin() + self._count * CHANGE_SIZE >= CHANGE_SIZE
        size += JOB_SIZE
        waste = self._waste(size)
        return waste is not None and self.margin(size) >= waste

    def _can_spend(self, size: int) -> bool:
        """Return whether a compaction record fits. It may use all space except that reserved for deletions."""
        waste = self._waste(size)
        return waste is not None and self._available_bytes() - waste - size >= self._count * DELETE_SIZE

    def _waste(self, size: int) -> int | None:
        """Return the bytes skipped to reach a segment that fits a record of `size`, or None if none does."""
        if size <= self._left:
            return 0
        waste = self._left
        for one in self.ahead:
            if size <= one.capacity:
                return waste
            waste += one.capacity
        return None

    def _begin_group(self) -> None:
        self._parts: list[bytes] = []
        self._first = 0
        if self._current is not None:
            self._start = self._current.used = self._current.size - END_SIZE - self._left
            if self._free < MARK_SIZE:  # it is a lower bound, so a recount matters only when it runs out
                self.recount()
            if self._free >= MARK_SIZE:
                self._left -= MARK_SIZE
                self._free -= MARK_SIZE
                self._parts.append(b"")  # placeholder for the MARK record
                self._first = 1
        else:
            self._free = 0

    def _chunk(self, *, is_end: bool) -> Chunk:
        current = self._current
        assert current is not None
        if self._first:
            self._parts[0] = mark_record(self._seed, current.synced)
        return Chunk(current, self._start, self._parts, is_end)

    def _roll_over(self, size: int) -> None:
        """Roll over to the next segment that fits a record of `size` bytes."""
        assert any(size <= one.capacity for one in self.ahead), "the caller must check for space first"
        while size > self._left:
            if self._current is not None:
                self._seal(self._current)
            following = self.ahead.popleft()
            self.used.append(following)
            self._switch_to(following, following.capacity)
            self._start = HEADER_SIZE
            self._first = 0
            self._parts = [floor_record(self._seed, self.floor, self.highest)]
        self.recount()

    def _seal(self, file: LogFile) -> None:
        self._parts.append(end_record(self._seed))
        self._chunks.append(self._chunk(is_end=True))
        file.is_sealed = True
        file.used = file.size = file.size - self._left
        self.old += file.used

    def _switch_to(self, file: LogFile, left: int) -> None:
        self._current = file
        self._seed, self._number, self._ids, self._left = file.seed, file.number, file.ids, left
        self._max_file_size = max(self._max_file_size, file.size)
