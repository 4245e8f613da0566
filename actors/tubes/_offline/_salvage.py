"""Recovery of the readable records of a corrupt log. Blocking and read-only.

Each record's checksum is seeded with its file's salt, so a byte-by-byte scan can find the next valid record.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from xxhash import xxh3_64_intdigest

from actors.tubes._errors import LogDamaged
from actors.tubes._wal._files import LogDirectory
from actors.tubes._wal._reader import SegmentReader, is_zero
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
from actors.tubes._wal._replay import Replay
from actors.tubes._wal._settings import LogLabel

from ._binlog import Damage

if TYPE_CHECKING:
    from pathlib import Path

    from actors.tubes._wal._reader import Record
    from lifecycle import FileLayer, OpenFile

_MARK_HEAD: Final = MARK_SIZE.to_bytes(4, "little") + bytes([MARK])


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
    """Read all segments of a log, regardless of their labels. Raises OSError."""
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
