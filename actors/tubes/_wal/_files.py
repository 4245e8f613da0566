"""Creation, writing and deletion of log segments. These calls block; `_log` decides in which thread."""

from __future__ import annotations

import errno
import re
from array import array
from collections.abc import MutableSequence, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, final

import attrs

from lifecycle._util._environment import id_random
from lifecycle._util._logs import get_logger
lazy from lifecycle import FileLayer, OpenFile

from ._records import END_SIZE, FLOOR_SIZE, HEADER_SIZE, LogHeader
lazy from ._settings import LogLabel

_log = get_logger("tenure.tubes")

MAX_OPEN_AHEAD: Final = 4
"""Preallocated files that stay open. Their number grows with the backlog, which reserves space for its deletions."""

_NO_DESCRIPTORS: Final = (errno.EMFILE, errno.ENFILE)
_ZEROS: Final = bytes(1 << 18)
_NAME: Final = re.compile(r"log\.([1-9][0-9]{0,18})")


@final
class LogFile:
    """One segment of a log."""

    __slots__ = ("file", "ids", "is_done", "is_sealed", "number", "reopen", "seed", "size", "synced", "used")

    def __init__(self, file: OpenFile, number: int, seed: int, size: int, used: int = HEADER_SIZE) -> None:
        self.file: OpenFile = file
        self.reopen: FileLayer | None = None
        """Set while `file` is closed to save a descriptor: the layer that opens it again."""
        self.number: int = number
        self.seed: int = seed
        self.size: int = size
        """The allocated size in bytes."""
        self.used: int = used
        """The offset of the end of the records."""
        self.synced: int = used
        """The offset up to which the file is fsynced."""
        self.is_sealed: bool = False
        """Whether the segment is sealed with an `END` record."""
        self.is_done: bool = False
        """Whether the sealed segment has been completely written."""
        self.ids: array[int] = array("Q")
        """IDs of the jobs with a full record here. Some may have been deleted or relocated since."""

    def open(self) -> None:
        """Reopen a file that `LogDirectory.add_ahead` has closed. Blocking."""
        if self.reopen is not None:
            self.file = self.reopen.open(self.file.path, write=True)
            self.reopen = None

    @property
    def capacity(self) -> int:
        """The bytes available for records while the segment is empty."""
        return self.size - HEADER_SIZE - FLOOR_SIZE - END_SIZE


@attrs.define  # A frozen class takes three times as long to construct, and most commands need a chunk.
class Chunk:
    """One contiguous write to a segment."""

    log: LogFile
    start: int
    parts: Sequence[bytes]
    is_end: bool
    """Whether this write seals the segment."""


def write_chunks(chunks: Sequence[Chunk], sync: bool) -> None:
    """Write a commit group.

    A sealed segment is truncated and fsynced before the next one is written. The last segment is fsynced only if `sync`
    is true.
    """
    for chunk in chunks:
        data = b"".join(chunk.parts)
        was_closed = chunk.log.reopen is not None
        chunk.log.open()
        file = chunk.log.file
        file.write(data, chunk.start)
        if chunk.is_end:
            file.truncate(chunk.start + len(data))
        if chunk.is_end or (sync and chunk is chunks[-1]):
            file.sync(data_only=True)
        if chunk.is_end and was_closed:  # one group may fill many files
            file.close()


def sync_file(log: LogFile) -> None:
    """Fsync a segment's data."""
    log.file.sync(data_only=True)


@final
@attrs.frozen
class LogDirectory:
    """The directory that holds the segments of one log."""

    files: FileLayer
    path: Path
    label: LogLabel
    fills: bool = False
    """Whether to zero-fill new segments.

    Later writes then change no file system metadata, which makes each fsync cheaper. This pays off when every write is
    fsynced.
    """

    def file_path(self, number: int) -> Path:
        """Return the path of a segment."""
        return self.path / f"log.{number}"

    def numbers(self) -> list[int]:
        """Return the numbers of the existing segments in ascending order."""
        found = (_NAME.fullmatch(name) for name in self.files.names(self.path))
        return sorted(int(match[1]) for match in found if match)

    def create_segment(self, number: int, size: int, is_retry: bool = False) -> LogFile | None:
        """Create a preallocated file, so that later writes cannot hit a full disk.

        Returns None when out of disk space or file descriptors, and logs the cause unless this is a retry.
        """
        path = self.file_path(number)
        seed = id_random().getrandbits(64)
        try:
            try:
                file = self.files.create(path, 0o600)
            except FileExistsError:  # left by a failed attempt
                self.files.remove(path)
                file = self.files.create(path, 0o600)
            try:
                file.preallocate(size)
                for start in range(0, size if self.fills else 0, len(_ZEROS)):
                    file.write(_ZEROS[: size - start], start)
                file.write(LogHeader(self.label, number, seed).pack(), 0)
                file.sync()
                self.files.sync_directory(self.path)
            except BaseException:
                file.close()
                self.files.remove(path)
                raise
        except OSError as error:
            if error.errno in (errno.ENOSPC, errno.EDQUOT, *_NO_DESCRIPTORS):
                if not is_retry:
                    _log.warning("Cannot create %s: %s. Retrying; new jobs may get OUT_OF_MEMORY.", path, error)
                return None
            raise
        return LogFile(file, number, seed, size)

    def add_ahead(self, ahead: MutableSequence[LogFile], log: LogFile) -> None:
        """Append a preallocated, synced file, and close it until it is needed if enough others precede it."""
        if len(ahead) >= MAX_OPEN_AHEAD:
            log.file.close()
            log.reopen = self.files
        ahead.append(log)

    def remove(self, number: int) -> None:
        """Delete a segment and fsync the directory, so that a power loss cannot leave a gap in the sequence."""
        self.files.remove(self.file_path(number))
        self.files.sync_directory(self.path)

    def try_remove(self, number: int) -> bool:
        """Like `remove`, but return False if no descriptor is free for the directory fsync. Safe to repeat."""
        try:
            with suppress(FileNotFoundError):
                self.files.remove(self.file_path(number))
            self.files.sync_directory(self.path)
        except OSError as error:
            if error.errno not in _NO_DESCRIPTORS:
                raise
            return False
        return True
