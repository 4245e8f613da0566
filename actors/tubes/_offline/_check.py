"""Inspection of an offline, possibly corrupt data directory, and recovery of its readable records.

All functions are blocking and read-only.

Each record's checksum is seeded with its file's salt, so a byte-by-byte scan can find the next valid record.
"""

from contextlib import suppress
from pathlib import Path
from typing import Final, final

import attrs
from xxhash import xxh3_64_intdigest

from actors.tubes._datadir._directory import IDS, SLOTS, inspect_directory, lock_for_reading, read_topology, slot_path
from actors.tubes._datadir._ids_file import FIRST_ID, read_ids
from actors.tubes._datadir._topology import Topology
from actors.tubes._errors import DirectoryFailed, DirectoryOfBeanstalkd, DirectoryRefused, LogDamaged, TubesError
from actors.tubes._job_store._saved_job import SavedJob
from actors.tubes._wal._files import LogDirectory
from actors.tubes._wal._reader import Record, SegmentReader, is_zero
from actors.tubes._wal._records import (
    CHANGE,
    DELETE,
    HEAD_SIZE,
    HEADER_SIZE,
    JOB,
    JOB_SIZE,
    MARK,
    MARK_SIZE,
    SIZES,
    SUM_SIZE,
    read_header,
    unpack_head,
    unpack_id,
    unpack_sum,
)
from actors.tubes._wal._replay import Replay, read_log
from actors.tubes._wal._settings import LogLabel
lazy from lifecycle import FileLayer, OpenFile

from ._binlog import Damage

_MARK_HEAD: Final = MARK_SIZE.to_bytes(4, "little") + bytes([MARK])


@final
@attrs.frozen
class SlotReport:
    """The contents and condition of one slot's log."""

    slot: int
    problem: str | None
    """The error that prevents a server from opening this log, or None."""
    jobs: dict[int, SavedJob]
    """Jobs by ID, with Unix timestamps: those a server would load or, if there is a `problem`, all readable ones."""
    files: int
    records: int
    damage: list[Damage]
    """Unreadable regions. Without a `problem`, these are torn writes that the server will truncate."""
    lost: list[int]
    """IDs of live jobs known to be unreadable. Others may be lost without a trace, and deleted jobs may reappear."""
    highest: int
    """The highest id that was found."""


@final
@attrs.frozen
class DirectoryReport:
    """The contents and condition of a data directory."""

    path: Path
    problem: str | None
    """The first error that prevents a server from starting, or None."""
    topology: Topology | None
    """None if it cannot be read."""
    next_id: int
    """The first unused job ID, according to the readable data."""
    slots: list[SlotReport]


def check_directory(files: FileLayer, path: Path) -> DirectoryReport:
    """Check a data directory and read its jobs. Needs about twice as much memory as serving it.

    Raises `DirectoryRefused` if the path is not a data directory, `DirectoryOfBeanstalkd`, `TubesError` if a server is
    using it, and `DirectoryFailed` on an I/O error.
    """
    problem: str | None = None
    topology: Topology | None = None
    try:
        if (topology := inspect_directory(files, path)) is None:
            raise DirectoryRefused(path, "it is empty")
    except DirectoryRefused, DirectoryOfBeanstalkd, DirectoryFailed:
        raise
    except TubesError as error:
        problem = str(error)
    with lock_for_reading(files, path):
        if topology is None:
            with suppress(TubesError, OSError):  # the problem may be in another file
                topology = read_topology(files, path)
        slots = [_check_slot(files, path, slot, topology) for slot in _slots(files, path)]
        next_id = _next_id(files, path, topology, slots)
    if problem is None:
        problem = next((slot.problem for slot in slots if slot.problem is not None), None)
    return DirectoryReport(path, problem, topology, next_id, slots)


def _slots(files: FileLayer, path: Path) -> list[int]:
    """Return the numbers of the slots that have a directory."""
    status = files.status(path / SLOTS)
    names = files.names(path / SLOTS) if status is not None and status.kind == "directory" else ()
    found: list[int] = []
    for name in names:
        status = files.status(path / SLOTS / name)
        if name.isdecimal() and name == str(int(name)) and status is not None and status.kind == "directory":
            found.append(int(name))
    return sorted(found)


def _check_slot(files: FileLayer, path: Path, slot: int, topology: Topology | None) -> SlotReport:
    slot_dir = slot_path(path, slot)
    found = salvage(files, slot_dir)
    jobs, problem = found.replay.jobs, None
    if topology is not None:
        replay = Replay(lambda name: topology.slot_of(name) == slot, 0.0)
        try:
            read_log(LogDirectory(files, slot_dir, LogLabel(topology.fingerprint, slot)), replay).close()
            jobs = replay.jobs
        except TubesError as error:
            problem = str(error)
    lost = sorted(found.lost) if found.damage and problem is not None else []
    return SlotReport(
        slot,
        problem,
        jobs,
        found.files,
        records=found.records,
        damage=found.damage,
        lost=lost,
        highest=found.replay.highest,
    )


def _next_id(files: FileLayer, path: Path, topology: Topology | None, slots: list[SlotReport]) -> int:
    highest = max((slot.highest for slot in slots), default=0)
    mark = FIRST_ID
    if topology is not None:
        with suppress(TubesError, OSError):  # already reported by `inspect_directory`
            mark = read_ids(files, path / IDS, topology)
    return max(mark, highest + 1)


@final
class Salvage:
    """The data recovered from a log."""

    def __init__(self) -> None:
        self.replay: Replay = Replay(lambda name: True, 0.0)
        """The recovered jobs, with Unix timestamps."""
        self.files: int = 0
        self.records: int = 0
        self.damage: list[Damage] = []
        self.lost: set[int] = set()
        """IDs of jobs that have a change record but no readable full record."""

    def take(self, path: Path, number: int, record: Record) -> None:
        """Apply one record."""
        kind, _, data, at, _ = record
        self.records += 1
        self.replay.take(path, number, record)
        if kind in (JOB, CHANGE, DELETE):
            job = unpack_id(data, at + HEAD_SIZE)[0]
            if kind == CHANGE and job not in self.replay.jobs:
                self.lost.add(job)
            else:
                self.lost.discard(job)


def salvage(files: FileLayer, directory: Path) -> Salvage:
    """Read all segments of a log, regardless of their labels. Raises `OSError`."""
    found = Salvage()
    slot_dir = LogDirectory(files, directory, LogLabel(b"", 0))
    numbers = slot_dir.numbers()
    for number in numbers:
        found.files += 1
        with files.open(slot_dir.file_path(number)) as file:
            _read_file(found, file, number)
    for number in range(found.replay.floor, max(numbers, default=0)):
        if number not in numbers:
            found.damage.append(Damage(slot_dir.file_path(number), 0, "the file is missing"))
    return found


def _read_file(found: Salvage, file: OpenFile, number: int) -> None:
    header = read_header(file.read(HEADER_SIZE, 0))
    if isinstance(header, int):
        found.damage.append(Damage(file.path, 0, f"unsupported newer log format {header}"))
        return
    if header is not None:
        seed: int | None = header.seed
    elif is_zero(file, 0):
        return  # the process was killed while creating the file
    else:
        seed = _find_seed(file)
        found.damage.append(
            Damage(file.path, 0, "corrupt file header" + ("; no records are recoverable" * (seed is None)))
        )
    if seed is None:
        return
    start: int | None = HEADER_SIZE
    while start is not None:
        start = _read_piece(found, file, number, seed, start)


def _read_piece(found: Salvage, file: OpenFile, number: int, seed: int, start: int) -> int | None:
    """Read from `start` up to the next corruption, and return the offset of the next valid record, or None."""
    scan = SegmentReader(file, seed)
    scan.end = start
    try:
        for record in scan.records():
            found.take(file.path, number, record)
    except LogDamaged as error:
        scan.problem = error.problem
    if scan.is_sealed:
        return None
    data = file.read(max(0, file.status().size - scan.end), scan.end)
    used = len(data.rstrip(b"\0"))
    if not used:
        return None
    found.damage.append(Damage(file.path, scan.end, scan.problem or "zeros where records were expected"))
    following = _next_record(data[: used + SUM_SIZE], seed)  # a checksum may end with zeros
    return None if following is None else scan.end + following


def _next_record(data: bytes, seed: int) -> int | None:
    """Return the offset of the first valid record after byte 0, or None."""
    for at in range(1, len(data) - HEAD_SIZE - SUM_SIZE + 1):
        if JOB <= data[at + HEAD_SIZE - 1] <= max(SIZES) and _is_record(data, at, seed):
            return at
    return None


def _is_record(data: bytes, at: int, seed: int) -> bool:
    size, kind = unpack_head(data, at)
    stop = at + size
    if stop > len(data) or (size < JOB_SIZE if kind == JOB else size != SIZES[kind]):
        return False
    total = xxh3_64_intdigest(memoryview(data)[at : stop - SUM_SIZE], seed)
    return bool(total == unpack_sum(data, stop - SUM_SIZE)[0])


def _find_seed(file: OpenFile) -> int | None:
    """Recover the salt of a file with a corrupt header from one of its `MARK` records."""
    data = file.read(file.status().size, 0)
    at = data.find(_MARK_HEAD, HEADER_SIZE)
    while at >= 0:
        seed = int(unpack_sum(data, at + HEAD_SIZE)[0]) if at + MARK_SIZE <= len(data) else 0
        if at + MARK_SIZE <= len(data) and _is_record(data, at, seed):
            return seed
        at = data.find(_MARK_HEAD, at + 1)
    return None
