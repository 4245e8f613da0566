"""The files of a log on the disk: made ahead, written, and removed. Blocking: for a lane."""

from __future__ import annotations

import errno
import logging
import re
import secrets
from array import array
from contextlib import suppress
from typing import TYPE_CHECKING, Final, final

import attrs

from ._records import END_SIZE, FLOOR_SIZE, HEADER_SIZE, LogHeader

if TYPE_CHECKING:
    from collections.abc import MutableSequence, Sequence
    from pathlib import Path

    from lifecycle import FileLayer, OpenFile

    from ._settings import LogLabel

_log = logging.getLogger("tenure.tubes")

MAX_OPEN_AHEAD: Final = 4
"""Preallocated files that stay open. Their number grows with the backlog, which reserves space for its deletions."""

_NO_DESCRIPTORS: Final = (errno.EMFILE, errno.ENFILE)
_ZEROS: Final = bytes(1 << 18)
_NAME: Final = re.compile(r"log\.([1-9][0-9]{0,18})")


@final
class LogFile:
    """One file of a log."""

    __slots__ = ("file", "ids", "is_done", "is_ended", "number", "reopen", "seed", "size", "synced", "used")

    def __init__(self, file: OpenFile, number: int, seed: int, size: int, used: int = HEADER_SIZE) -> None:
        self.file: OpenFile = file
        self.reopen: FileLayer | None = None
        """Set while `file` is closed to save a descriptor: the layer that opens it again."""
        self.number: int = number
        self.seed: int = seed
        self.size: int = size
        """Bytes that it has on the disk."""
        self.used: int = used
        """Bytes that are written."""
        self.synced: int = used
        """Bytes that outlive a power cut."""
        self.is_ended: bool = False
        """Whether the log goes on in the next file."""
        self.is_done: bool = False
        """Whether all of that is written."""
        self.ids: array[int] = array("Q")
        """Of the jobs that were written here whole; some may be gone, or have moved."""

    def __repr__(self) -> str:
        return f"<LogFile {self.number}, {self.used} of {self.size} bytes>"

    def open(self) -> None:
        """Reopen a file that `LogDirectory.add_ahead` has closed. Blocking."""
        if self.reopen is not None:
            self.file = self.reopen.open(self.file.path, write=True)
            self.reopen = None

    @property
    def room(self) -> int:
        """Bytes for records in a file that is not begun."""
        return self.size - HEADER_SIZE - FLOOR_SIZE - END_SIZE


@attrs.frozen
class Chunk:
    """What is to be written to one file in one piece."""

    log: LogFile
    start: int
    parts: Sequence[bytes]
    is_end: bool
    """Whether nothing comes after it in this file."""


def write_chunks(chunks: Sequence[Chunk], sync: bool) -> None:
    """Write a group. A file that is ended gives back what it has not used, and is on the disk before the next one is
    begun; the last one only if that is wanted."""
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
    """Return when what was written to a file is on the disk."""
    log.file.sync(data_only=True)


@final
@attrs.frozen
class LogDirectory:
    """Where the files of one log are."""

    files: FileLayer
    path: Path
    label: LogLabel
    fills: bool = False
    """Whether new files are written full of zeros. Where every write is synced that pays: the file system has nothing
    to note about the file then, and a sync takes half the time."""

    def file_path(self, number: int) -> Path:
        """Where a file is."""
        return self.path / f"log.{number}"

    def numbers(self) -> list[int]:
        """The numbers of the files that are there, in order."""
        found = (_NAME.fullmatch(name) for name in self.files.names(self.path))
        return sorted(int(match[1]) for match in found if match)

    def make(self, number: int, size: int, is_retry: bool = False) -> LogFile | None:
        """Create a preallocated file, so that later writes cannot hit a full disk.

        Returns None when out of disk space or file descriptors, and logs the cause unless this is a retry.
        """
        path = self.file_path(number)
        seed = secrets.randbits(64)
        try:
            try:
                file = self.files.create(path, 0o600)
            except FileExistsError:  # an attempt that failed, and could not be undone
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
        """Remove a file that nobody needs. One after the other: a power cut leaves no gap between two others."""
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
