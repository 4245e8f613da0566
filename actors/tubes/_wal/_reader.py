"""Reading and validation of one log segment. Blocking and read-only."""

from collections.abc import Iterator
from typing import Final, final

from xxhash import xxh3_64_intdigest

from actors.tubes._errors import LogDamaged, foreign_log, format_too_new
lazy from lifecycle import OpenFile

from ._records import (
    END,
    HEAD_SIZE,
    HEADER_SIZE,
    JOB,
    JOB_SIZE,
    LOG_FORMAT,
    MARK,
    MARK_SIZE,
    SIZES,
    SUM_SIZE,
    LogHeader,
    pack_sum,
    read_header,
    read_mark,
    unpack_head,
    unpack_sum,
)
lazy from ._settings import LogLabel

CHUNK_SIZE: Final = 1 << 18
"""Bytes per read."""

type Record = tuple[int, int, bytes, int, int]
"""A record's kind, file offset, buffer, and start and end offsets in that buffer."""


def open_header(file: OpenFile, number: int, label: LogLabel) -> LogHeader | None:
    """Read a segment's header and check it against `number` and `label`.

    Returns None for an empty file whose creation was interrupted. Raises `LogDamaged`, or `TubesError` for a foreign or
    newer file.
    """
    header = read_header(file.read(HEADER_SIZE, 0))
    if header is None:
        if is_zero(file, HEADER_SIZE):
            return None
        raise LogDamaged(file.path, 0, "corrupt file header")
    if isinstance(header, int):
        raise format_too_new(file.path, header, LOG_FORMAT)
    if header.label.fingerprint != label.fingerprint:
        found, wanted = header.label.fingerprint.hex(), label.fingerprint.hex()
        raise foreign_log(file.path, 0, "the topology", found, wanted)
    if header.label.slot != label.slot:
        raise foreign_log(file.path, 0, "slot", header.label.slot, label.slot)
    if header.number != number:
        raise foreign_log(file.path, 0, "file number", header.number, number)
    return header


def is_zero(file: OpenFile, start: int) -> bool:
    """Return whether the file contains only zeros from offset `start`."""
    while piece := file.read(CHUNK_SIZE, start):
        if piece.count(0) != len(piece):
            return False
        start += len(piece)
    return True


@final
class SegmentReader:
    """A scanner for the records of a segment. Its attributes show where and why the scan stopped."""

    __slots__ = ("_file", "_seed", "_size", "end", "is_sealed", "problem", "synced")

    def __init__(self, file: OpenFile, seed: int) -> None:
        self._file = file
        self._seed = seed
        self._size = file.status().size
        self.end: int = HEADER_SIZE
        """The offset after the last valid record."""
        self.synced: int = HEADER_SIZE
        """The fsynced offset according to the last `MARK` record."""
        self.is_sealed: bool = False
        """Whether the segment is sealed with an `END` record."""
        self.problem: str | None = None
        """The defect of the record at `end`, or None if zeros or EOF follow."""

    def records(self) -> Iterator[Record]:
        """Yield records until the end of the data or the first invalid one."""
        data, base = b"", self.end
        while not self.is_sealed:
            at = self.end - base
            if len(data) - at < HEAD_SIZE:
                data, base, at = self._file.read(CHUNK_SIZE, self.end), self.end, 0
                if len(data) < HEAD_SIZE:
                    self.problem = None if data.count(0) == len(data) else "truncated record"
                    return
            size, kind = unpack_head(data, at)
            if not size and not kind:
                return
            if self.end + size > self._size or size < (
                JOB_SIZE if kind == JOB else SIZES.get(kind, HEAD_SIZE + SUM_SIZE)
            ):
                self.problem = f"invalid record size {size}"
                return
            if len(data) - at < size:
                data, base, at = self._file.read(max(CHUNK_SIZE, size), self.end), self.end, 0
            stop = at + size
            if (
                xxh3_64_intdigest(memoryview(data)[at : stop - SUM_SIZE], self._seed)
                != unpack_sum(data, stop - SUM_SIZE)[0]
            ):
                self.problem = "checksum mismatch"
                return
            if kind == MARK:
                self.synced = read_mark(data, at)
            elif kind == END:
                self.is_sealed = True
            elif kind != JOB and kind not in SIZES:
                raise LogDamaged(self._file.path, self.end, f"unknown record kind {kind}")
            yield kind, self.end, data, at, stop
            self.end += size

    def has_torn_tail(self) -> bool:
        """Return whether a torn write follows the last valid record.

        Raises `LogDamaged` if a later `MARK` record proves that the invalid region had been fsynced. A job body cannot
        forge such a record, because it contains the file's random salt.
        """
        needle = pack_sum(self._seed)
        start, is_torn = self.end, self.problem is not None
        while piece := self._file.read(CHUNK_SIZE + MARK_SIZE, start):
            if piece.count(0) != len(piece):
                is_torn = True
                self._check_later_marks(piece, start, needle)
            start += CHUNK_SIZE
        return is_torn

    def _check_later_marks(self, piece: bytes, start: int, needle: bytes) -> None:
        found = piece.find(needle)
        while found >= 0:
            at = found - HEAD_SIZE
            record = piece[at : at + MARK_SIZE] if at >= 0 else b""
            if len(record) == MARK_SIZE and unpack_head(record, 0) == (MARK_SIZE, MARK):
                total = xxh3_64_intdigest(record[:-SUM_SIZE], self._seed)
                if total == unpack_sum(record, MARK_SIZE - SUM_SIZE)[0] and read_mark(record, 0) > self.end:
                    raise LogDamaged(self._file.path, self.end, self.problem or "zeros where records were expected")
            found = piece.find(needle, found + 1)
