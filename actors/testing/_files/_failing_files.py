"""A `FileLayer` that fails chosen calls, to simulate a full disk, an I/O error or a process crash."""

from __future__ import annotations

import errno as _errno
import os
from typing import TYPE_CHECKING, Literal, TypeVar, final

import attrs

from actors import InvalidSetting
from lifecycle import LocalFiles
from lifecycle._util._callables import check_synchronous
from lifecycle._util._error_observers import report_outage

if TYPE_CHECKING:
    from collections.abc import Callable, Collection
    from pathlib import Path
    from types import TracebackType
    from typing import Self

    from lifecycle import FileData, FileLayer, FileStatus, OpenFile

T = TypeVar("T")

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
        self._counter = _Counter(at, errno, times, when, only, action)

    def __repr__(self) -> str:
        return f"<FailingFiles at={self._counter.at}, {len(self._counter.calls)} calls>"

    @property
    def calls(self) -> tuple[FileCall, ...]:
        """All counted calls in order, including those that failed."""
        return tuple(self._counter.calls)

    def create(self, path: Path, mode: int = 0o666) -> OpenFile:
        """See `FileLayer`."""
        return self._call("create", path, lambda: self._wrap(self._layer.create(path, mode)))

    def open(self, path: Path, *, write: bool = False) -> OpenFile:
        """See `FileLayer`."""
        return self._call("open", path, lambda: self._wrap(self._layer.open(path, write=write)))

    def status(self, path: Path) -> FileStatus | None:
        """See `FileLayer`."""
        return self._call("status", path, lambda: self._layer.status(path))

    def names(self, directory: Path) -> tuple[str, ...]:
        """See `FileLayer`."""
        return self._call("names", directory, lambda: self._layer.names(directory))

    def resolve(self, path: Path) -> Path:
        """See `FileLayer`."""
        return self._call("resolve", path, lambda: self._layer.resolve(path))

    def rename(self, source: Path, target: Path) -> None:
        """See `FileLayer`."""
        self._call("rename", target, lambda: self._layer.rename(source, target))

    def remove(self, path: Path) -> None:
        """See `FileLayer`."""
        self._call("remove", path, lambda: self._layer.remove(path))

    def make_directory(self, path: Path) -> None:
        """See `FileLayer`."""
        self._call("make_directory", path, lambda: self._layer.make_directory(path))

    def remove_directory(self, path: Path) -> None:
        """See `FileLayer`."""
        self._call("remove_directory", path, lambda: self._layer.remove_directory(path))

    def sync_directory(self, path: Path) -> None:
        """See `FileLayer`."""
        self._call("sync_directory", path, lambda: self._layer.sync_directory(path))

    def _wrap(self, file: OpenFile) -> OpenFile:
        return _FailingFile(self._counter, file)

    def _call(self, operation: FileOperation, path: Path, perform: Callable[[], T]) -> T:
        return self._counter.call(operation, path, perform, None)


@attrs.define(eq=False)
class _Counter:
    at: int | None
    errno: int
    times: int | None
    when: Literal["before", "torn", "after"]
    only: Collection[FileOperation] | None
    action: Callable[[FileCall], object] | None
    calls: list[FileCall] = attrs.field(factory=list)

    def call(
        self, operation: FileOperation, path: Path, perform: Callable[[], T], tear: Callable[[], object] | None
    ) -> T:
        if operation in _READS if self.only is None else operation not in self.only:
            return perform()
        call = FileCall(len(self.calls) + 1, operation, path)
        self.calls.append(call)
        if not self._fails(call.number):
            return perform()
        if self.when == "after":
            result = perform()
            try:
                self._fail(call)
            except BaseException:
                if isinstance(result, _FailingFile):
                    result.close()
                raise
            return result
        if self.when == "torn" and tear is not None:
            tear()
        self._fail(call)
        return perform()

    def _fails(self, number: int) -> bool:
        return self.at is not None and self.at <= number and (self.times is None or number < self.at + self.times)

    def _fail(self, call: FileCall) -> None:
        if self.action is None:
            error = OSError(self.errno, os.strerror(self.errno), str(call.path))
            report_outage(type(error))
            raise error
        self.action(call)


class _FailingFile:
    def __init__(self, counter: _Counter, file: OpenFile) -> None:
        self._counter = counter
        self._file = file

    @property
    def path(self) -> Path:
        return self._file.path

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

    def _call(self, operation: FileOperation, perform: Callable[[], T], tear: Callable[[], object] | None = None) -> T:
        return self._counter.call(operation, self._file.path, perform, tear)
