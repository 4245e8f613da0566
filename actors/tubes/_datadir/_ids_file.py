"""The file `ids`: up to where job ids may have been given. Blocking.

It has the same page twice, written by one call, and what a page says fits into one sector. A power cut can spoil one at
most; then the other holds the new mark or the one before, and nothing above the old one was given before the new one
was durable. A sector that has gone bad later does no harm either.
"""

from __future__ import annotations

from threading import Lock
from typing import TYPE_CHECKING, Final, final

from actors.tubes._errors import DirectoryDamaged, TopologyTooNew
from lifecycle import EnvelopeCorrupt, FormatTooNew, persist, seal_envelope
from lifecycle._files._envelope import open_envelope

from ._file_header import check_label, label_of

if TYPE_CHECKING:
    from pathlib import Path

    from lifecycle import FileLayer

    from ._topology import Topology

PAGE: Final = 4096
FIRST_ID: Final = 1


def create_ids(files: FileLayer, file: Path, topology: Topology, first: int = FIRST_ID) -> None:
    """Make the file, durably; `first` is the first id that will be given."""
    persist(files, file, _pages(first, label_of(topology)))


def read_ids(files: FileLayer, file: Path, topology: Topology) -> int:
    """The mark that is in the file: no id from there on was ever given. Writes nothing.

    Raises `DirectoryDamaged`, `TopologyTooNew`, `TopologyDiffers` and OSError.
    """
    with files.open(file) as opened:
        data = opened.read(2 * PAGE, 0)
    ends: list[int] = []
    problem = ""
    for page in (data[:PAGE], data[PAGE:]):
        try:
            content = open_envelope(file, page.rstrip(b"\0"))
        except EnvelopeCorrupt as error:
            problem = error.problem
            continue
        except FormatTooNew as error:
            raise TopologyTooNew(file, error.found, error.supported) from None
        check_label(file, content.data, topology)
        ends.append(content.generation)
    if not ends:
        raise DirectoryDamaged(file, f"is damaged, {problem}")
    return max(ends)


@final
class IdsFile:
    """The mark of a data directory, open for its one server. May be used from several threads."""

    def __init__(self, files: FileLayer, file: Path, topology: Topology) -> None:
        """Read it. Raises `DirectoryDamaged`, `TopologyTooNew`, `TopologyDiffers` and OSError."""
        self._files = files
        self._path = file
        self._label = label_of(topology)
        self._lock = Lock()
        self._is_settled = False
        self.end: int = read_ids(files, file, topology)
        """No id from here on was ever given."""
        self._file = files.open(file, write=True)

    def __repr__(self) -> str:
        return f"<IdsFile {str(self._path)!r}, ids below {self.end}>"

    def reserve(self, end: int) -> None:
        """Return when ids below `end` can be given. Does nothing when they can be, or after `settle`. Raises OSError or
        `PersistFailed`; then nothing is promised, and a later call may work."""
        with self._lock:
            if end > self.end and not self._is_settled:
                self._write(end)

    def settle(self, end: int) -> None:
        """The last word: all ids below `end` were given, and none from there on. Raises as `reserve` does."""
        with self._lock:
            if not self._is_settled:
                self._is_settled = True
                self._write(end)

    def release(self) -> None:
        """Write no more, also not what is on its way in another thread. Harmless when done already."""
        with self._lock:
            self._is_settled = True
            self._file.close()

    def _write(self, end: int) -> None:
        pages = _pages(end, self._label)
        try:
            self._file.write(pages, 0)
            self._file.sync(data_only=True)
        except OSError:
            # Nobody knows what of this file is on the disk now: another one takes its place.
            persist(self._files, self._path, pages)
            self._file.close()
            self._file = self._files.open(self._path, write=True)
        self.end = end


def _pages(end: int, label: bytes) -> bytes:
    return seal_envelope(end, label).ljust(PAGE, b"\0") * 2
