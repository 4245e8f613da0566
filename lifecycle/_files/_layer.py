"""The file system interface and its local implementation.

All durable I/O uses a `FileLayer`, so tests can simulate full disks, I/O errors and power loss with `FailingFiles` and
`PowerCut` from `actors.testing`.
"""

import errno
import fcntl
import os
import stat
from pathlib import Path
from types import TracebackType
from typing import Final, Literal, Protocol, Self, final

import attrs

from lifecycle._util._environment import Environment, simulated_environment
from lifecycle._util._fork_files import close_in_child

FileData = bytes | bytearray | memoryview
"""A bytes-like object that can be written to a file."""

FileKind = Literal["file", "directory", "link", "other"]
"""The type of a directory entry. `link` means a symbolic link."""

# On macOS, fsync does not flush the drive's cache; F_FULLFSYNC does.
_FULL_SYNC: Final[int | None] = getattr(fcntl, "F_FULLFSYNC", None)
_ZERO_CHUNK: Final = 1 << 20
# Without O_NONBLOCK, opening a FIFO would block until its other end is opened.
_READ, _WRITE = os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK, os.O_RDWR | os.O_CLOEXEC | os.O_NONBLOCK


@attrs.frozen
class FileStatus:
    """File attributes, as returned by `stat`."""

    kind: FileKind
    size: int
    """The size in bytes, for regular files only."""
    mode: int
    """Permission bits, 0 to 0o7777."""
    user: int
    group: int
    identity: tuple[int, int]
    """A value that is equal only for the same file, such as the device and inode numbers."""


class OpenFile(Protocol):
    """An open file, usable as a context manager. Every method blocks and may raise `OSError`.

    Offsets and sizes are in bytes. Writes are durable only after `sync` returns and the file's directory has been
    synced.
    """

    @property
    def path(self) -> Path:
        """The path at the time of opening. Renames do not update it."""
        ...

    def read(self, size: int, offset: int) -> bytes:
        """Read `size` bytes at `offset`. Returns fewer only at the end of the file."""
        ...

    def write(self, data: FileData, offset: int) -> None:
        """Write all of `data` at `offset`, extending the file if needed. A failed write may be partial."""
        ...

    def append(self, data: FileData) -> int:
        """Append all of `data` and return its offset. Not atomic, so the file must have a single writer."""
        ...

    def truncate(self, size: int) -> None:
        """Set the file's size. An extension reads as zeros and allocates no disk space."""
        ...

    def preallocate(self, size: int) -> None:
        """Allocate disk space for `size` bytes, extending the file with zeros. Never shrinks the file.

        Later writes in that range need no more space. Raises `OSError` (ENOSPC) if the disk is full.
        """
        ...

    def sync(self, *, data_only: bool = False) -> None:
        """Flush content, size and mode to disk (fsync). With `data_only`, the mode may be skipped.

        After a failure the on-disk state is unknown, and a retry can falsely succeed. Write the content to a new file
        instead.
        """
        ...

    def status(self) -> FileStatus:
        """Return the file's current attributes."""
        ...

    def set_mode(self, mode: int) -> None:
        """Set the permission bits, ignoring the umask."""
        ...

    def set_owner(self, user: int, group: int) -> None:
        """Change the owner. This can clear permission bits, so call it before `set_mode`. Raises `PermissionError`."""
        ...

    def lock(self) -> bool:
        """Try to take an exclusive advisory lock, held until `close`. Return whether it was acquired.

        The lock excludes other processes and other `OpenFile` objects in this process.
        """
        ...

    def close(self) -> None:
        """Close the file without syncing it, ignoring I/O errors. Idempotent."""
        ...

    def __enter__(self) -> Self: ...

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None: ...


class FileLayer(Protocol):
    """The file system operations needed for durable storage.

    Every method blocks and may raise `OSError`; call it in a worker thread. Calls on different files may run
    concurrently. `create`, `rename`, `remove` and `make_directory` are durable only after `sync_directory` of the
    parent returns.
    """

    def create(self, path: Path, mode: int = 0o666) -> OpenFile:
        """Create an empty file and open it for reading and writing. The umask applies to `mode`.

        Raises `FileExistsError` if the name exists, even as a dangling symbolic link.
        """
        ...

    def open(self, path: Path, *, write: bool = False) -> OpenFile:
        """Open a regular file, following symbolic links.

        Raises `FileNotFoundError`, or `OSError` (EINVAL) for a FIFO.
        """
        ...

    def status(self, path: Path) -> FileStatus | None:
        """Return the attributes of `path`, or None if it does not exist. Does not follow symbolic links."""
        ...

    def names(self, directory: Path) -> tuple[str, ...]:
        """Return the sorted names of the entries in `directory`."""
        ...

    def resolve(self, path: Path) -> Path:
        """Return the absolute path with symbolic links resolved. Missing components and link loops are left as is."""
        ...

    def rename(self, source: Path, target: Path) -> None:
        """Atomically rename `source`, replacing `target`. Does not follow symbolic links."""
        ...

    def remove(self, path: Path) -> None:
        """Remove a file or a link. Raises `FileNotFoundError`."""
        ...

    def make_directory(self, path: Path) -> None:
        """Create a directory. Raises `FileExistsError`, or `FileNotFoundError` if the parent is missing."""
        ...

    def remove_directory(self, path: Path) -> None:
        """Remove an empty directory."""
        ...

    def sync_directory(self, path: Path) -> None:
        """Flush the directory's entries to disk (fsync). This does not sync file contents."""
        ...


@final
class LocalFiles:
    """The `FileLayer` for the local file system. Instances can be shared.

    On a simulated host, every call goes to that host's disk, wherever the instance was created.
    """

    _origin: Environment | None = None

    def __init__(self) -> None:
        # A real thread that the host starts has no environment of its own.
        if (environment := simulated_environment()) is not None:
            self._origin = environment

    def _simulated(self) -> FileLayer | None:
        environment = simulated_environment() or self._origin
        return None if environment is None else environment.files

    def __repr__(self) -> str:
        return "LocalFiles()"

    def create(self, path: Path, mode: int = 0o666) -> OpenFile:
        """See `FileLayer.create`."""
        if (disk := self._simulated()) is not None:
            return disk.create(path, mode)
        return _LocalFile(path, os.open(path, _WRITE | os.O_CREAT | os.O_EXCL, mode))

    def open(self, path: Path, *, write: bool = False) -> OpenFile:
        """See `FileLayer.open`."""
        if (disk := self._simulated()) is not None:
            return disk.open(path, write=write)
        descriptor = os.open(path, _WRITE if write else _READ)
        mode = os.fstat(descriptor).st_mode
        if not stat.S_ISREG(mode):
            os.close(descriptor)
            code = errno.EISDIR if stat.S_ISDIR(mode) else errno.EINVAL
            raise OSError(code, os.strerror(code), str(path))
        return _LocalFile(path, descriptor)

    def status(self, path: Path) -> FileStatus | None:
        """See `FileLayer.status`."""
        if (disk := self._simulated()) is not None:
            return disk.status(path)
        try:
            return _status(os.lstat(path))
        except FileNotFoundError:
            return None

    def names(self, directory: Path) -> tuple[str, ...]:
        """See `FileLayer.names`."""
        if (disk := self._simulated()) is not None:
            return disk.names(directory)
        return tuple(sorted(os.listdir(directory)))

    def resolve(self, path: Path) -> Path:
        """See `FileLayer.resolve`."""
        if (disk := self._simulated()) is not None:
            return disk.resolve(path)
        return Path(os.path.realpath(path))

    def rename(self, source: Path, target: Path) -> None:
        """See `FileLayer.rename`."""
        if (disk := self._simulated()) is not None:
            disk.rename(source, target)
        else:
            os.rename(source, target)

    def remove(self, path: Path) -> None:
        """See `FileLayer.remove`."""
        if (disk := self._simulated()) is not None:
            disk.remove(path)
        else:
            os.unlink(path)

    def make_directory(self, path: Path) -> None:
        """See `FileLayer.make_directory`."""
        if (disk := self._simulated()) is not None:
            disk.make_directory(path)
        else:
            os.mkdir(path)

    def remove_directory(self, path: Path) -> None:
        """See `FileLayer.remove_directory`."""
        if (disk := self._simulated()) is not None:
            disk.remove_directory(path)
        else:
            os.rmdir(path)

    def sync_directory(self, path: Path) -> None:
        """See `FileLayer.sync_directory`. Raises `OSError` (EINVAL) on a file system that cannot do it."""
        if (disk := self._simulated()) is not None:
            disk.sync_directory(path)
            return
        descriptor = os.open(path, _READ | os.O_DIRECTORY)
        try:
            _sync(descriptor)
        finally:
            os.close(descriptor)


class _LocalFile:
    __slots__ = ("__weakref__", "_descriptor", "_path")

    def __init__(self, path: Path, descriptor: int) -> None:
        self._path = path
        self._descriptor = descriptor

    def __repr__(self) -> str:
        return f"<open file {str(self._path)!r}>" if self._descriptor >= 0 else f"<closed file {str(self._path)!r}>"

    @property
    def path(self) -> Path:
        return self._path

    def read(self, size: int, offset: int) -> bytes:
        parts: list[bytes] = []
        while size > 0 and (part := os.pread(self._descriptor, size, offset)):
            parts.append(part)
            size -= len(part)
            offset += len(part)
        return parts[0] if len(parts) == 1 else b"".join(parts)

    def write(self, data: FileData, offset: int) -> None:
        written = os.pwrite(self._descriptor, data, offset)
        if written == len(data) and not isinstance(data, memoryview):
            return
        rest = memoryview(data).cast("B")[written:]
        while rest:
            offset += written
            written = os.pwrite(self._descriptor, rest, offset)
            rest = rest[written:]

    def append(self, data: FileData) -> int:
        end = os.fstat(self._descriptor).st_size
        self.write(data, end)
        return end

    def truncate(self, size: int) -> None:
        os.ftruncate(self._descriptor, size)

    def preallocate(self, size: int) -> None:
        if size <= 0:
            return
        if hasattr(os, "posix_fallocate"):
            try:
                os.posix_fallocate(self._descriptor, 0, size)
                return
            except OSError as error:
                if error.errno not in (errno.EOPNOTSUPP, errno.EINVAL):  # musl and ZFS report these
                    raise
        # Write zeros, because ftruncate would make a sparse file and reserve nothing.
        for offset in range(os.fstat(self._descriptor).st_size, size, _ZERO_CHUNK):
            self.write(bytes(min(_ZERO_CHUNK, size - offset)), offset)

    def sync(self, *, data_only: bool = False) -> None:
        _sync(self._descriptor, data_only=data_only)

    def status(self) -> FileStatus:
        return _status(os.fstat(self._descriptor))

    def set_mode(self, mode: int) -> None:
        os.fchmod(self._descriptor, mode)

    def set_owner(self, user: int, group: int) -> None:
        os.fchown(self._descriptor, user, group)

    def fileno(self) -> int:
        return self._descriptor

    def lock(self) -> bool:
        close_in_child(self)
        try:
            fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True

    def close(self) -> None:
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor < 0:
            return
        try:
            os.close(descriptor)
        except OSError as error:
            # The descriptor is closed regardless, and durable data was already synced.
            if error.errno == errno.EBADF:
                raise

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


def _sync(descriptor: int, *, data_only: bool = False) -> None:
    if _FULL_SYNC is not None:
        try:
            fcntl.fcntl(descriptor, _FULL_SYNC)
        except OSError as error:
            # Network file systems may lack the call. After a real I/O error, a retry could falsely succeed.
            if error.errno not in (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL):
                raise
            os.fsync(descriptor)
    elif data_only and hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        os.fsync(descriptor)


def _status(found: os.stat_result) -> FileStatus:
    mode = found.st_mode
    kind: FileKind = "other"
    if stat.S_ISREG(mode):
        kind = "file"
    elif stat.S_ISDIR(mode):
        kind = "directory"
    elif stat.S_ISLNK(mode):
        kind = "link"
    return FileStatus(
        kind=kind,
        size=found.st_size if kind == "file" else 0,
        mode=stat.S_IMODE(mode),
        user=found.st_uid,
        group=found.st_gid,
        identity=(found.st_dev, found.st_ino),
    )
