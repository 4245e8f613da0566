"""Log replay, which rebuilds the jobs from their records. Blocking and read-only."""

from collections.abc import Callable
from functools import lru_cache
from pathlib import Path
from typing import final

import attrs

from actors.tubes._errors import LogDamaged, TubesError, foreign_log
from actors.tubes._job_store._saved_job import SavedJob
from lifecycle._util._struct import replace
lazy from lifecycle import OpenFile

from ._files import LogDirectory, LogFile
from ._reader import CHUNK_SIZE, Record, SegmentReader, open_header
from ._records import (
    CHANGE,
    DELETE,
    FLOOR,
    HEAD_SIZE,
    HEADER_SIZE,
    JOB,
    JOB_BODY,
    STATES,
    SUM_SIZE,
    read_floor,
    unpack_change,
    unpack_id,
    unpack_job,
)


@lru_cache(maxsize=1024)
def _intern(number: int) -> int:
    """Return a shared object for a recurring value, which saves 32 bytes per field and job."""
    return number


@final
class Replay:
    """The state accumulated by applying log records in order."""

    __slots__ = ("_names", "_offset", "_owns", "floor", "highest", "jobs", "slot")

    def __init__(self, owns: Callable[[bytes], bool], offset: float) -> None:
        self._owns = owns
        self._offset = offset
        self._names: dict[bytes, bytes] = {}
        self.jobs: dict[int, SavedJob] = {}
        self.floor: int = 1
        """The number of the oldest segment that recovery needs."""
        self.highest: int = 0
        """The highest job ID recorded, including deleted jobs."""
        self.slot: int = 0
        """The slot whose log is being read, for error messages."""

    def take(self, path: Path, number: int, record: Record) -> None:
        """Apply a record from segment `number`. Raises `TubesError` if its tube belongs to another slot."""
        kind, offset, data, at, stop = record
        if kind == JOB:
            job = self._read_job(data, at, stop, number)
            if job is None:
                name = data[at + JOB_BODY :][: data[at + JOB_BODY - 1]]
                tube = name.decode("ascii", "replace")
                raise foreign_log(path, offset, "a job for tube", tube, f"a tube of slot {self.slot}")
            self.jobs[job.id] = job
            self.highest = max(self.highest, job.id)
        elif kind == CHANGE:
            self._change(data, at + HEAD_SIZE)
        elif kind == DELETE:
            self.jobs.pop(unpack_id(data, at + HEAD_SIZE)[0], None)
        elif kind == FLOOR:
            floor, highest = read_floor(data, at)
            self.floor = max(self.floor, floor)
            self.highest = max(self.highest, highest)

    def _read_job(self, data: bytes, at: int, stop: int, number: int) -> SavedJob | None:
        state: int
        (
            job, priority, delay, state, due, reserves, timeouts, releases, buries, kicks, ttr, created, length,
        ) = unpack_job(data, at + HEAD_SIZE)  # fmt: skip
        at += JOB_BODY
        name = data[at : at + length]
        known = self._names.get(name)
        if known is None:
            if not self._owns(name):
                return None
            known = self._names[name] = name
        return SavedJob(
            id=job,
            tube=known,
            priority=_intern(priority),
            delay=_intern(delay),
            ttr=_intern(ttr),
            body=data[at + length : stop - SUM_SIZE],
            created=created - self._offset,
            state=STATES[state],
            due=due - self._offset if state == 1 else due if state == 2 else 0.0,
            reserves=reserves,
            timeouts=timeouts,
            releases=releases,
            buries=buries,
            kicks=kicks,
            file=number,
        )

    def _change(self, data: bytes, at: int) -> None:
        state: int
        number, priority, delay, state, due, reserves, timeouts, releases, buries, kicks = unpack_change(data, at)
        job = self.jobs.get(number)
        if job is not None:  # otherwise it is deleted or rewritten in full later
            self.jobs[number] = replace(
                job,
                priority=_intern(priority),
                delay=_intern(delay),
                state=STATES[state],
                due=due - self._offset if state == 1 else due if state == 2 else 0.0,
                reserves=reserves,
                timeouts=timeouts,
                releases=releases,
                buries=buries,
                kicks=kicks,
            )


@attrs.define
class RecoveredLog:
    """The segments and jobs found by `read_log`."""

    replay: Replay
    used: list[LogFile] = attrs.field(factory=list)
    """Segments with records, oldest first. Only an unsealed last segment is open."""
    ahead: list[LogFile] = attrs.field(factory=list)
    """Preallocated, without records. Only the first few are open."""
    incomplete: int | None = None
    """The number of a segment whose creation was interrupted."""
    torn: LogFile | None = None
    """The segment that ends with a torn write, if any."""

    @property
    def last(self) -> LogFile | None:
        """The last segment read so far."""
        return self.ahead[-1] if self.ahead else self.used[-1] if self.used else None

    def close(self) -> None:
        """Close the files."""
        for one in (*self.used, *self.ahead):
            one.file.close()


def read_log(log_dir: LogDirectory, replay: Replay, *, write: bool = False) -> RecoveredLog:
    """Replay all segments, opening them for writing too if `write` is true.

    On `TubesError` or `OSError`, all files are closed.
    """
    replay.slot = log_dir.label.slot
    found = RecoveredLog(replay)
    numbers = log_dir.numbers()
    try:
        for number in numbers:
            file = log_dir.files.open(log_dir.file_path(number), write=write)
            try:
                is_open = _read_file(file, number, log_dir, found, number == numbers[-1])
            except BaseException:
                file.close()
                raise
            if not is_open:
                file.close()
        _check_numbers(log_dir, set(numbers), found)
    except BaseException:
        found.close()
        raise
    return found


def _read_file(file: OpenFile, number: int, log_dir: LogDirectory, found: RecoveredLog, is_last: bool) -> bool:
    """Replay one segment and return whether it must stay open."""
    header = open_header(file, number, log_dir.label)
    if header is None:
        if not is_last:
            raise LogDamaged(file.path, 0, "missing file header")
        found.incomplete = number
        return False
    log = LogFile(file, number, header.seed, file.status().size)
    before = found.last
    if before is not None and not before.is_sealed:
        if file.read(CHUNK_SIZE, HEADER_SIZE).strip(b"\0"):
            path = file.path.with_name(f"log.{before.number}")
            raise LogDamaged(path, before.used, f"records are missing before {file.path.name!r}")
        log_dir.add_ahead(found.ahead, log)
        return True
    scan = SegmentReader(file, header.seed)
    for record in scan.records():
        found.replay.take(file.path, number, record)
    log.used, log.synced, log.is_sealed = scan.end, scan.synced, scan.is_sealed
    if not scan.is_sealed and scan.has_torn_tail():
        found.torn = log
    (found.used if log.used > HEADER_SIZE else found.ahead).append(log)
    return not log.is_sealed


def _check_numbers(log_dir: LogDirectory, numbers: set[int], found: RecoveredLog) -> None:
    """Raise `TubesError` if a segment at or above the floor is missing."""
    if numbers:
        last = max(numbers)
        if found.last is not None and found.last.is_sealed and found.incomplete is None:
            last += 1  # a segment is sealed only after its successor exists
        for number in range(found.replay.floor, last + 1):
            if number not in numbers:
                raise TubesError(
                    f"Log file {str(log_dir.file_path(number))!r} is missing. Restore it from a backup. Nothing was "
                    "changed."
                )
