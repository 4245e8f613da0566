"""The fence around a data directory that other machines can reach: who has lost the claim on it changes nothing."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Final, final

from actors.tubes._errors import DirectoryLost
from lifecycle import LocalFiles

if TYPE_CHECKING:
    from pathlib import Path
    from types import TracebackType
    from typing import Self

    from lifecycle import FileData, FileLayer, FileStatus, OpenFile

# On macOS, which has no CLOCK_BOOTTIME, CLOCK_MONOTONIC keeps running during sleep.
_CLOCK: Final[int] = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
_SECOND: Final = 1_000_000_000


@final
class Fence:
    """Until when this server has its data directory for certain. May be asked in any thread, and, where `until` is
    memory that they share, in any process of the machine: so a process that was stopped sees it when it goes on.

    By the clock that goes on while the machine is suspended. Made closed.
    """

    __slots__ = ("_until", "token")

    def __init__(self, token: int, until: memoryview[int] | None = None) -> None:
        self.token: int = token
        """Of the claim: higher than that of every server that had the directory before."""
        self._until = memoryview(bytearray(8)).cast("Q") if until is None else until

    def __repr__(self) -> str:
        return f"<Fence with token {self.token}, {'open' if self.is_open() else 'closed'}>"

    def is_open(self) -> bool:
        """Whether the directory is this server's now."""
        return time.clock_gettime_ns(_CLOCK) < self._until[0]

    def open_for(self, seconds: float) -> None:
        """From now on it is, for so long; 0 for no more."""
        self._until[0] = time.clock_gettime_ns(_CLOCK) + int(seconds * _SECOND) if seconds else 0

    def share(self, until: memoryview[int]) -> None:
        """Keep it there from now on."""
        until[0], self._until = self._until[0], until

    def check(self, path: Path) -> None:
        """Raise `DirectoryLost` if it is closed."""
        if not self.is_open():
            raise DirectoryLost(path)


@final
class FencedFiles:
    """A `FileLayer` that changes nothing when its fence is closed: it raises `DirectoryLost`. So it does when the fence
    has closed during a write, which may have come too late for the next server."""

    def __init__(self, layer: FileLayer, fence: Fence) -> None:
        self.fence: Fence = fence
        self._layer = layer

    def __repr__(self) -> str:
        return f"<FencedFiles, {self.fence}>"

    def create(self, path: Path, mode: int = 0o666) -> OpenFile:
        """See `FileLayer`; so do the others."""
        self.fence.check(path)
        return _FencedFile(self._layer.create(path, mode), self.fence)

    def open(self, path: Path, *, write: bool = False) -> OpenFile:
        """See `FileLayer`."""
        file = self._layer.open(path, write=write)
        return _FencedFile(file, self.fence) if write else file

    def status(self, path: Path) -> FileStatus | None:
        """See `FileLayer`."""
        return self._layer.status(path)

    def names(self, directory: Path) -> tuple[str, ...]:
        """See `FileLayer`."""
        return self._layer.names(directory)

    def resolve(self, path: Path) -> Path:
        """See `FileLayer`."""
        return self._layer.resolve(path)

    def rename(self, source: Path, target: Path) -> None:
        """See `FileLayer`."""
        self.fence.check(target)
        self._layer.rename(source, target)

    def remove(self, path: Path) -> None:
        """See `FileLayer`."""
        self.fence.check(path)
        self._layer.remove(path)

    def make_directory(self, path: Path) -> None:
        """See `FileLayer`."""
        self.fence.check(path)
        self._layer.make_directory(path)

    def remove_directory(self, path: Path) -> None:
        """See `FileLayer`."""
        self.fence.check(path)
        self._layer.remove_directory(path)

    def sync_directory(self, path: Path) -> None:
        """See `FileLayer`."""
        self._layer.sync_directory(path)
        self.fence.check(path)


def files_within(fence: Fence | None) -> FileLayer:
    """The files of this machine, inside the fence if there is one."""
    return LocalFiles() if fence is None else FencedFiles(LocalFiles(), fence)


@final
class _FencedFile:
    __slots__ = ("_fence", "_file")

    def __init__(self, file: OpenFile, fence: Fence) -> None:
        self._file = file
        self._fence = fence

    def __repr__(self) -> str:
        return f"<{self._file!r}, {self._fence}>"

    @property
    def path(self) -> Path:
        return self._file.path

    def read(self, size: int, offset: int) -> bytes:
        return self._file.read(size, offset)

    def write(self, data: FileData, offset: int) -> None:
        self._fence.check(self.path)
        self._file.write(data, offset)
        self._fence.check(self.path)

    def append(self, data: FileData) -> int:
        end = self._file.status().size
        self.write(data, end)
        return end

    def truncate(self, size: int) -> None:
        self._fence.check(self.path)
        self._file.truncate(size)

    def preallocate(self, size: int) -> None:
        self._fence.check(self.path)
        self._file.preallocate(size)

    def sync(self, *, data_only: bool = False) -> None:
        self._file.sync(data_only=data_only)
        self._fence.check(self.path)

    def status(self) -> FileStatus:
        return self._file.status()

    def set_mode(self, mode: int) -> None:
        self._fence.check(self.path)
        self._file.set_mode(mode)

    def set_owner(self, user: int, group: int) -> None:
        self._fence.check(self.path)
        self._file.set_owner(user, group)

    def lock(self) -> bool:
        return self._file.lock()

    def close(self) -> None:
        self._file.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()
