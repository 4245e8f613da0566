"""Reads one file of a log, record by record, and judges what it finds. Changes nothing. Blocking: for a lane."""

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
"""Bytes that are read at a time."""

Record: TypeAlias = tuple[int, int, bytes, int, int]
"""Kind, offset in the file; the bytes that it is in, where it begins there, and where it ends."""


def open_header(file: OpenFile, number: int, label: LogLabel) -> LogHeader | None:
    """The header of a file that is to be `number` in the log with this label; None if the file was being made when its
    process ended, and nothing is in it. Raises `LogDamaged`, `LogForeign`, `LogTooNew`."""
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
    """Whether nothing but zeros is in a file from there on."""
    while piece := file.read(PIECE, start):
        if piece.count(0) != len(piece):
            return False
        start += len(piece)
    return True


@final
class SegmentReader:
    """Goes through the records of a file. Afterwards it knows where they end, and why."""

    __slots__ = ("_file", "_seed", "_size", "end", "is_ended", "problem", "synced")

    def __init__(self, file: OpenFile, seed: int) -> None:
        self._file = file
        self._seed = seed
        self._size = file.status().size
        self.end: int = HEADER_SIZE
        """Where the next record would begin."""
        self.synced: int = HEADER_SIZE
        """Up to here the file was on the disk, as it says itself."""
        self.is_ended: bool = False
        """Whether the log goes on in the next file."""
        self.problem: str | None = None
        """What is wrong with the record that begins at the end; None if there are zeros, or nothing."""

    def records(self) -> Iterator[Record]:
        """The records, up to the first that is not good."""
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
        """Find out whether the records end where the writing did. True if something half-written follows, which nobody
        was promised. Raises `LogDamaged` if what follows was on the disk once.

        A mark says up to where it was, and none can be forged: it has the salt in it.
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
