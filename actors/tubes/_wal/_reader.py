"""Reading and validation of one log segment. Blocking and read-only."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypeAlias, final

from xxhash import xxh3_64_intdigest

from actors.tubes._errors import LogDamaged, LogForeign, LogTooNew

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

if TYPE_CHECKING:
    from collections.abc import Iterator

    from lifecycle import OpenFile

    from ._settings import LogLabel

PIECE: Final = 1 << 18
"""Bytes per read."""

Record: TypeAlias = tuple[int, int, bytes, int, int]
"""A record's kind, file offset, buffer, and start and end offsets in that buffer."""


def open_header(file: OpenFile, number: int, label: LogLabel) -> LogHeader | None:
    """Read a segment's header and check it against `number` and `label`.

    Returns None for an empty file whose creation was interrupted. Raises `LogDamaged`, `LogForeign` or `LogTooNew`.
    """
    header = read_header(file.read(HEADER_SIZE, 0))
    if header is None:
        if is_zero(file, HEADER_SIZE):
            return None
        raise LogDamaged(file.path, 0, "its header cannot be read")
    if isinstance(header, int):
        raise LogTooNew(file.path, header, LOG_FORMAT)
    if header.label.fingerprint != label.fingerprint:
        found, wanted = header.label.fingerprint.hex(), label.fingerprint.hex()
        raise LogForeign(file.path, 0, "the topology", found, wanted)
    if header.label.slot != label.slot:
        raise LogForeign(file.path, 0, "slot", header.label.slot, label.slot)
    if header.number != number:
        raise LogForeign(file.path, 0, "file number", header.number, number)
    return header


def is_zero(file: OpenFile, start: int) -> bool:
    """Return whether the file contains only zeros from offset `start`."""
    while piece := file.read(PIECE, start):
        if piece.count(0) != len(piece):
            return False
        start += len(piece)
    return True


@final
class SegmentReader:
    """A scanner for the records of a segment. Its attributes show where and why the scan stopped."""

    __slots__ = ("_file", "_seed", "_size", "end", "is_ended", "problem", "synced")

    def __init__(self, file: OpenFile, seed: int) -> None:
        self._file = file
        self._seed = seed
        self._size = file.status().size
        self.end: int = HEADER_SIZE
        """The offset after the last valid record."""
        self.synced: int = HEADER_SIZE
        """The fsynced offset according to the last `MARK` record."""
        self.is_ended: bool = False
        """Whether the segment is sealed with an `END` record."""
        self.problem: str | None = None
        """The defect of the record at `end`, or None if zeros or EOF follow."""

    def records(self) -> Iterator[Record]:
        """Yield records until the end of the data or the first invalid one."""
        data, base = b"", self.end
        while not self.is_ended:
            at = self.end - base
            if len(data) - at < HEAD_SIZE:
                data, base, at = self._file.read(PIECE, self.end), self.end, 0
                if len(data) < HEAD_SIZE:
                    self.problem = None if data.count(0) == len(data) else "a record is cut off"
                    return
            size, kind = unpack_head(data, at)
            if not size and not kind:
                return
            if self.end + size > self._size or size < (
                JOB_SIZE if kind == JOB else SIZES.get(kind, HEAD_SIZE + SUM_SIZE)
            ):
                self.problem = f"a record of {size} bytes cannot be there"
                return
            if len(data) - at < size:
                data, base, at = self._file.read(max(PIECE, size), self.end), self.end, 0
            stop = at + size
            if (
                xxh3_64_intdigest(memoryview(data)[at : stop - SUM_SIZE], self._seed)
                != unpack_sum(data, stop - SUM_SIZE)[0]
            ):
                self.problem = "a checksum is wrong"
                return
            if kind == MARK:
                self.synced = read_mark(data, at)
            elif kind == END:
                self.is_ended = True
            elif kind != JOB and kind not in SIZES:
                raise LogDamaged(self._file.path, self.end, f"there is no kind {kind} of record")
            yield kind, self.end, data, at, stop
            self.end += size

    def settle_end(self) -> bool:
        """Return whether a torn write follows the last valid record.

        Raises `LogDamaged` if a later `MARK` record proves that the invalid region had been fsynced. A job body cannot
        forge such a record, because it contains the file's random salt.
        """
        needle = pack_sum(self._seed)
        start, is_torn = self.end, self.problem is not None
        while piece := self._file.read(PIECE + MARK_SIZE, start):
            if piece.count(0) != len(piece):
                is_torn = True
                self._look_for_marks(piece, start, needle)
            start += PIECE
        return is_torn

    def _look_for_marks(self, piece: bytes, start: int, needle: bytes) -> None:
        found = piece.find(needle)
        while found >= 0:
            at = found - HEAD_SIZE
            record = piece[at : at + MARK_SIZE] if at >= 0 else b""
            if len(record) == MARK_SIZE and unpack_head(record, 0) == (MARK_SIZE, MARK):
                total = xxh3_64_intdigest(record[:-SUM_SIZE], self._seed)
                if total == unpack_sum(record, MARK_SIZE - SUM_SIZE)[0] and read_mark(record, 0) > self.end:
                    raise LogDamaged(self._file.path, self.end, self.problem or "there are zeros instead of records")
            found = piece.find(needle, found + 1)
