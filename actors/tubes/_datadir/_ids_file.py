"""The `ids` file, which holds the high-water mark of job IDs. All functions block.

The file contains two copies of one page, written in a single call, and each copy's content fits in one sector. A power
loss can corrupt at most one copy. The other then holds the old or the new mark; both are safe, because no ID above the
old mark is issued until the new one is durable. The second copy also protects against a bad sector.
"""

from pathlib import Path
from threading import Lock
from typing import Final, final

from actors.tubes._errors import directory_damaged, format_too_new
from lifecycle import EnvelopeCorrupt, FormatTooNew, persist, seal_envelope
from lifecycle._files._envelope import open_envelope
lazy from lifecycle import FileLayer

from ._file_header import check_label, label_of
lazy from ._topology import Topology

PAGE: Final = 4096
FIRST_ID: Final = 1


def create_ids(files: FileLayer, file: Path, topology: Topology, first: int = FIRST_ID) -> None:
    """Create and fsync the file, with `first` as the first ID to issue."""
    persist(files, file, _pages(first, label_of(topology)))


def read_ids(files: FileLayer, file: Path, topology: Topology) -> int:
    """Return the stored high-water mark, which is greater than every issued ID.

    Raises `OSError`, or `TubesError` if the file is corrupt, has a newer format or belongs to another server.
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
            raise format_too_new(file, error.found, error.supported) from None
        check_label(file, content.data, topology)
        ends.append(content.generation)
    if not ends:
        raise directory_damaged(file, f"is corrupt ({problem})")
    return max(ends)


@final
class IdsFile:
    """The `ids` file, open for writing. Thread-safe."""

    def __init__(self, files: FileLayer, file: Path, topology: Topology) -> None:
        """Read and open the file. Raises the same errors as `read_ids`."""
        self._files = files
        self._path = file
        self._label = label_of(topology)
        self._lock = Lock()
        self._is_settled = False
        self.end: int = read_ids(files, file, topology)
        """The high-water mark, greater than every issued ID."""
        self._file = files.open(file, write=True)

    def reserve(self, end: int) -> None:
        """Durably raise the mark to `end`, unless it is already that high or has been finalized.

        After OSError or `PersistFailed`, no new IDs are reserved, and the call may be retried.
        """
        with self._lock:
            if end > self.end and not self._is_settled:
                self._write(end)

    def finalize(self, end: int) -> None:
        """Write `end` as the final mark, which may lower it. Raises the same errors as `reserve`."""
        with self._lock:
            if not self._is_settled:
                self._is_settled = True
                self._write(end)

    def release(self) -> None:
        """Close the file and disable later writes, including those queued in other threads. Idempotent."""
        with self._lock:
            self._is_settled = True
            self._file.close()

    def _write(self, end: int) -> None:
        pages = _pages(end, self._label)
        try:
            self._file.write(pages, 0)
            self._file.sync(data_only=True)
        except OSError:
            # After a failed write or fsync, the on-disk content is unknown, so replace the whole file.
            persist(self._files, self._path, pages)
            self._file.close()
            self._file = self._files.open(self._path, write=True)
        self.end = end


def _pages(end: int, label: bytes) -> bytes:
    return seal_envelope(end, label).ljust(PAGE, b"\0") * 2
