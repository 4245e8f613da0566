"""Storage for the metadata writer: files with a generation and a checksum."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol, final

from lifecycle._files._envelope import read_envelope, seal_envelope
from lifecycle._files._errors import EnvelopeMissing
from lifecycle._files._layer import LocalFiles
from lifecycle._files._persist import persist
from lifecycle._files._sweep import sweep_temporaries

from ._types import LoadedMetadata

if TYPE_CHECKING:
    from pathlib import Path

    from lifecycle._files._layer import FileLayer

MAX_SWEPT_DIRECTORIES: Final = 4096
"""The size of the cache of swept directories. Eviction costs only another sweep."""


class MetadataStore(Protocol):
    """The storage backend of a metadata writer. The default is `FileStore`.

    Both methods block, and are called concurrently from worker threads for different targets.
    """

    def write(self, target: Path, generation: int, data: bytes) -> None:
        """Durably replace the content of `target`.

        Raises `PersistFailed`; any other error counts as an unknown outcome.
        """
        ...

    def read(self, target: Path) -> LoadedMetadata | None:
        """Return the durable content of `target`, or None if it does not exist.

        Raises `EnvelopeCorrupt`, `EnvelopeUnreadable` or `FormatTooNew`.
        """
        ...


@final
class FileStore:
    """A `MetadataStore` that writes envelope files through a `FileLayer`.

    Stale temporary files are removed from each directory before its first use.
    """

    def __init__(self, layer: FileLayer | None = None, *, file_mode: int | None = None) -> None:
        self._layer: FileLayer = LocalFiles() if layer is None else layer
        self._file_mode = file_mode
        self._swept: set[Path] = set()  # no lock: set operations are atomic and a duplicate sweep is harmless

    def write(self, target: Path, generation: int, data: bytes) -> None:
        """See `MetadataStore.write`."""
        self._sweep(target.parent)
        persist(self._layer, target, seal_envelope(generation, data), mode=self._file_mode)

    def read(self, target: Path) -> LoadedMetadata | None:
        """See `MetadataStore.read`. Syncs the file and its directory first, and creates nothing."""
        try:
            if self._layer.status(target.parent) is not None:
                self._sweep(target.parent)
            found = read_envelope(self._layer, target, settle=True)
        except EnvelopeMissing:
            return None
        return LoadedMetadata(found.generation, found.data)

    def _sweep(self, directory: Path) -> None:
        if directory not in self._swept:
            try:
                sweep_temporaries(self._layer, directory)
            except OSError:
                return  # the following read or write reports the problem
            if len(self._swept) >= MAX_SWEPT_DIRECTORIES:
                self._swept.clear()
            self._swept.add(directory)
