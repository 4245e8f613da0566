"""A simulated disk of limited size."""

import errno
import os
from pathlib import Path
from typing import Any, cast

from lifecycle import FileLayer


class SmallDisk:
    """A file layer that limits a directory to `capacity` bytes."""

    def __init__(self, inner: FileLayer, directory: Path, capacity: int) -> None:
        self._inner = inner
        self._directory = directory
        self.capacity = capacity
        self.refusals = 0

    @property
    def used(self) -> int:
        found = (self._inner.status(self._directory / name) for name in self._inner.names(self._directory))
        return sum(status.size for status in found if status is not None)

    def layer(self) -> FileLayer:
        return cast("FileLayer", self)

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._inner, name)
        if name in ("create", "open"):
            return lambda *args, **options: _File(self, found(*args, **options))
        return found

    def grow(self, old: int, new: int, path: Path) -> None:
        if new > old and self.used + new - old > self.capacity:
            self.refusals += 1
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(path))


class _File:
    def __init__(self, disk: SmallDisk, inner: Any) -> None:
        self._disk = disk
        self._inner = inner

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def preallocate(self, size: int) -> None:
        self._disk.grow(self._inner.status().size, size, self._inner.path)
        self._inner.preallocate(size)

    def write(self, data: bytes, offset: int) -> None:
        self._disk.grow(self._inner.status().size, offset + len(data), self._inner.path)
        self._inner.write(data, offset)

    def __enter__(self) -> _File:
        return self

    def __exit__(self, *error: object) -> None:
        self._inner.close()
