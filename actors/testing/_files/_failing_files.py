"""A `FileLayer` that fails chosen calls, to simulate a full disk, an I/O error or a process crash."""

import errno as _errno
import os
from collections.abc import Callable, Collection
from pathlib import Path
from types import TracebackType
from typing import Literal, Self, final

import attrs

from actors import InvalidSetting
from lifecycle import FileData, FileLayer, FileStatus, LocalFiles, OpenFile
from lifecycle._util._callables import check_synchronous
from lifecycle._util._error_observers import report_outage

FileOperation = Literal[
    "create",
    "open",
    "status",
    "names",
    "resolve",
    "rename",
    "remove",
    "make_directory",
    "remove_directory",
    "sync_directory",
    "read",
    "write",
    "truncate",
    "preallocate",
    "sync",
    "set_mode",
    "set_owner",
    "lock",
]
"""The file operations that `FailingFiles` can count. An append counts as a *write*."""

_READS: frozenset[FileOperation] = frozenset({"status", "names", "resolve", "read"})
_WHEN = ("before", "torn", "after")


@attrs.frozen
class FileCall:
    """A call recorded by `FailingFiles`."""

    number: int
    """The position among the counted calls, starting at 1."""
    operation: FileOperation
    path: Path


@final
class FailingFiles:
    """A `FileLayer` wrapper that counts calls and injects errors.

    - `layer`: the wrapped layer, by default `LocalFiles`. To combine it with a `PowerCut`, wrap that object's layer.
    - `at`: the number of the first call to fail, counted from 1. None only counts.
    - `times`: the number of consecutive calls to fail. None fails all later calls.
    - `errno`: the code of the `OSError`, by default `ENOSPC`.
    - `when`: fail *before* or *after* the operation. *torn* writes half the data, and means *before* for other calls.
    - `only`: the operations to count. The default is all except *status*, *names*, *resolve* and *read*.
    - `action`: called instead of raising, for example to kill the process. If it returns, the call succeeds.

    Not thread-safe. Invalid arguments raise `InvalidSetting`.
    """

    def __init__(
        self,
        layer: FileLayer | None = None,
        at: int | None = None,
        *,
        errno: int = _errno.ENOSPC,
        times: int | None = 1,
        when: Literal["before", "torn", "after"] = "before",
        only: Collection[FileOperation] | None = None,
        action: Callable[[FileCall], object] | None = None,
    ) -> None:
        if (at is not None and at < 1) or (times is not None and times < 1):
            raise InvalidSetting(f"`at` and `times` must be None or at least 1 (got at={at}, times={times})")
        if when not in _WHEN:
            raise InvalidSetting(f"`when` must be 'before', 'torn' or 'after' (got {when!r})")
        self._layer: FileLayer = LocalFiles() if layer is None else layer
        check_synchronous(action, "action")
        self._at = at
        self._errno = errno
        self._times = times
        self._when = when
        self._only = only
        self._action = action
        self._calls: list[FileCall] = []

    def __repr__(self) -> str:
        return f"<FailingFiles at={self._at}, {len(self._calls)} calls>"

    @property
    def calls(self) -> tuple[FileCall, ...]:
        """All counted calls in order, including those that failed."""
        return tuple(self._calls)

    def create(self, path: Path, mode: int = 0o666) -> OpenFile:
        """See `FileLayer`."""
        return self.call_("create", path, lambda: _FailingFile(self, self._layer.create(path, mode)))

    def open(self, path: Path, *, write: bool = False) -> OpenFile:
        """See `FileLayer`."""
        return self.call_("open", path, lambda: _FailingFile(self, self._layer.open(path, write=write)))

    def status(self, path: Path) -> FileStatus | None:
        """See `FileLayer`."""
        return self.call_("status", path, lambda: self._layer.status(path))

    def names(self, directory: Path) -> tuple[str, ...]:
        """See `FileLayer`."""
        return self.call_("names", directory, lambda: self._layer.names(directory))

    def resolve(self, path: Path) -> Path:
        """See `FileLayer`."""
        return self.call_("resolve", path, lambda: self._layer.resolve(path))

    def rename(self, source: Path, target: Path) -> None:
        """See `FileLayer`."""
        self.call_("rename", target, lambda: self._layer.rename(source, target))

    def remove(self, path: Path) -> None:
        """See `FileLayer`."""
        self.call_("remove", path, lambda: self._layer.remove(path))

    def make_directory(self, path: Path) -> None:
        """See `FileLayer`."""
        self.call_("make_directory", path, lambda: self._layer.make_directory(path))

    def remove_directory(self, path: Path) -> None:
        """See `FileLayer`."""
        self.call_("remove_directory", path, lambda: self._layer.remove_directory(path))

    def sync_directory(self, path: Path) -> None:
        """See `FileLayer`."""
        self.call_("sync_directory", path, lambda: self._layer.sync_directory(path))

    def call_[T](
        self, operation: FileOperation, path: Path, perform: Callable[[], T], tear: Callable[[], object] | None = None
    ) -> T:
        """Count a call, and perform or fail it. `tear` performs half of a write."""
        if operation in _READS if self._only is None else operation not in self._only:
            return perform()
        call = FileCall(len(self._calls) + 1, operation, path)
        self._calls.append(call)
        if not self._fails(call.number):
            return perform()
        if self._when == "after":
            result = perform()
            try:
                self._fail(call)
            except BaseException:
                if isinstance(result, _FailingFile):
                    result.close()
                raise
            return result
        if self._when == "torn" and tear is not None:
            tear()
        self._fail(call)
        return perform()

    def _fails(self, number: int) -> bool:
        return self._at is not None and self._at <= number and (self._times is None or number < self._at + self._times)

    def _fail(self, call: FileCall) -> None:
        if self._action is None:
            error = OSError(self._errno, os.strerror(self._errno), str(call.path))
            report_outage(type(error))
            raise error
        self._action(call)


class _FailingFile:
    def __init__(self, layer: FailingFiles, file: OpenFile) -> None:
        self.path = file.path
        self._layer = layer
        self._file = file

    def read(self, size: int, offset: int) -> bytes:
        return self._call("read", lambda: self._file.read(size, offset))

    def write(self, data: FileData, offset: int) -> None:
        half = bytes(data)[: len(data) // 2]
        self._call("write", lambda: self._file.write(data, offset), lambda: self._file.write(half, offset))

    def append(self, data: FileData) -> int:
        end = self._file.status().size
        self.write(data, end)
        return end

    def truncate(self, size: int) -> None:
        self._call("truncate", lambda: self._file.truncate(size))

    def preallocate(self, size: int) -> None:
        self._call("preallocate", lambda: self._file.preallocate(size))

    def sync(self, *, data_only: bool = False) -> None:
        self._call("sync", lambda: self._file.sync(data_only=data_only))

    def status(self) -> FileStatus:
        return self._call("status", self._file.status)

    def set_mode(self, mode: int) -> None:
        self._call("set_mode", lambda: self._file.set_mode(mode))

    def set_owner(self, user: int, group: int) -> None:
        self._call("set_owner", lambda: self._file.set_owner(user, group))

    def lock(self) -> bool:
        return self._call("lock", self._file.lock)

    def close(self) -> None:
        self._file.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _call[T](
        self, operation: FileOperation, perform: Callable[[], T], tear: Callable[[], object] | None = None
    ) -> T:
        return self._layer.call_(operation, self.path, perform, tear)
