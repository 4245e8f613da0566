"""Fencing for shared storage: a server that has lost its claim must not modify the data directory."""

import time
from pathlib import Path
from typing import Final, Self, final

from actors.tubes._errors import DirectoryLost
from lifecycle import FileData, FileLayer, FileStatus, LocalFiles, OpenFile

# On macOS, which has no CLOCK_BOOTTIME, CLOCK_MONOTONIC keeps running during sleep.
_CLOCK: Final[int] = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
_SECOND: Final = 1_000_000_000


@final
class Fence:
    """The deadline until which this server is certain to own its data directory. Initially closed.

    Any thread can check it, and so can other processes if `until` is shared memory. It uses a clock that runs during
    system suspend, so a process that resumes sees the expiry immediately.
    """

    __slots__ = ("_until", "token")

    def __init__(self, token: int, until: memoryview[int] | None = None) -> None:
        self.token: int = token
        """The claim's fencing token, greater than that of every previous holder."""
        self._until = memoryview(bytearray(8)).cast("Q") if until is None else until

    def __repr__(self) -> str:
        return f"<Fence with token {self.token}, {'open' if self.is_open() else 'closed'}>"

    def is_open(self) -> bool:
        """Return whether this server still owns the directory."""
        return time.clock_gettime_ns(_CLOCK) < self._until[0]

    def open_for(self, seconds: float) -> None:
        """Set the deadline to `seconds` from now. 0 closes the fence."""
        self._until[0] = time.clock_gettime_ns(_CLOCK) + int(seconds * _SECOND) if seconds else 0

    def share(self, until: memoryview[int]) -> None:
        """Move the deadline into the shared memory `until`."""
        until[0], self._until = self._until[0], until

    def check(self, path: Path) -> None:
        """Raise `DirectoryLost` if the fence is closed."""
        if not self.is_open():
            raise DirectoryLost(path)


@final
class FencedFiles:
    """A `FileLayer` whose modifying calls raise `DirectoryLost` once the fence is closed.

    The fence is also checked after a write, which may have completed too late for the next server to see it.
    """

    def __init__(self, layer: FileLayer, fence: Fence) -> None:
        self.fence: Fence = fence
        self._layer = layer

    def create(self, path: Path, mode: int = 0o666) -> OpenFile:
        """See `FileLayer`."""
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


def local_files(fence: Fence | None) -> FileLayer:
    """Return the local file layer, guarded by `fence` if there is one."""
    return LocalFiles() if fence is None else FencedFiles(LocalFiles(), fence)


@final
class _FencedFile:
    __slots__ = ("_fence", "_file")

    def __init__(self, file: OpenFile, fence: Fence) -> None:
        self._file = file
        self._fence = fence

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

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        self.close()
