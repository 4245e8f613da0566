"""An in-memory `FileLayer` that reports every change. `PowerCut` uses it for recording and recovery.

In the change records, `node` is an inode number, which survives renames.
"""

import errno
import os
import posixpath
import threading
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from pathlib import Path
from types import TracebackType
from typing import Final, Self

import attrs

from lifecycle import FileData, FileKind, FileStatus, OpenFile

ROOT: Final = 0


@attrs.frozen
class Wrote:
    """A write. If `data` is None, a truncation to the size `offset`."""

    node: int
    offset: int
    data: bytes | None

    def apply_to(self, content: bytearray) -> None:
        """Change `content`. A gap before `offset` is filled with zeros."""
        content.extend(bytes(max(0, self.offset - len(content))))
        if self.data is None:
            del content[self.offset :]
        else:
            content[self.offset : self.offset + len(self.data)] = self.data


@attrs.frozen
class ModeSet:
    """A change of a file's permission bits."""

    node: int
    mode: int


@attrs.frozen
class NameChanged:
    """A create (no `source`), rename or remove (no `target`). Each location is a directory inode and a name."""

    node: int
    source: tuple[int, str] | None
    target: tuple[int, str] | None
    made: FileKind | None = None
    """The kind of a newly created inode."""
    mode: int = 0
    """The permission bits of a new file."""


@attrs.frozen
class Synced:
    """An fsync of a file or directory."""

    node: int
    data_only: bool = False


type Change = Wrote | ModeSet | NameChanged | Synced


@attrs.define(eq=False)
class _File:
    node: int
    mode: int
    content: bytearray
    user: int = attrs.field(factory=os.getuid)
    group: int = attrs.field(factory=os.getgid)
    holder: _MemoryFile | None = None


@attrs.define(eq=False)
class _Directory:
    node: int
    names: dict[str, _File | _Directory] = attrs.field(factory=dict)


type _Node = _File | _Directory


class MemoryFiles:
    """An in-memory file system. `on_change` receives each change and its description while `lock` is held."""

    def __init__(self, files: Iterable[tuple[Path, bytes, int]], directories: tuple[Path, ...]) -> None:
        self.lock: AbstractContextManager[object, None] = threading.RLock()
        self._nodes = ROOT
        self.generation = 0
        self.on_change: Callable[[Change, str], object] = lambda change, call: None
        self._root = _Directory(ROOT)
        for directory in directories:
            self._make_all(directory)
        for path, content, mode in files:
            self._make_all(path.parent).names[path.name] = _File(self._number(), mode, bytearray(content))

    def __repr__(self) -> str:
        return "<files in memory>"

    def kill(self) -> None:
        """Simulate process death: close all open files and release their locks, keeping the contents."""
        with self.lock:
            self.generation += 1

    def nodes(self) -> tuple[dict[int, tuple[bytes, int]], dict[int, dict[str, int]]]:
        """Return each file's content and mode, and each directory's entries, by inode."""
        files: dict[int, tuple[bytes, int]] = {}
        directories: dict[int, dict[str, int]] = {}
        todo = [self._root]
        while todo:
            place = todo.pop()
            directories[place.node] = {name: node.node for name, node in place.names.items()}
            for node in place.names.values():
                if isinstance(node, _Directory):
                    todo.append(node)
                else:
                    files[node.node] = (bytes(node.content), node.mode)
        return files, directories

    # -- FileLayer methods

    def create(self, path: Path, mode: int = 0o666) -> OpenFile:
        with self.lock:
            place, name = self._parent_and_name(path)
            if name in place.names:
                raise _error(errno.EEXIST, path)
            file = place.names[name] = _File(self._number(), mode & ~0o022, bytearray())
            self.on_change(NameChanged(file.node, None, (place.node, name), "file", file.mode), f"create {path}")
            return _MemoryFile(self, path, file, self.generation, True)

    def open(self, path: Path, *, write: bool = False) -> OpenFile:
        with self.lock:
            node = self._find(path)
            if isinstance(node, _Directory):
                raise _error(errno.EISDIR, path)
            return _MemoryFile(self, path, node, self.generation, write)

    def status(self, path: Path) -> FileStatus | None:
        with self.lock:
            try:
                return _status(self._find(path))
            except FileNotFoundError:
                return None

    def names(self, directory: Path) -> tuple[str, ...]:
        with self.lock:
            return tuple(sorted(self._directory(directory).names))

    def resolve(self, path: Path) -> Path:
        return Path(posixpath.normpath(posixpath.join("/", path)))

    def rename(self, source: Path, target: Path) -> None:
        with self.lock:
            (old, old_name), (new, new_name) = self._parent_and_name(source), self._parent_and_name(target)
            node = old.names.get(old_name)
            if node is None:
                raise _error(errno.ENOENT, source)
            there = new.names.get(new_name)
            if there is node:
                return
            self._may_replace(node, there, source, target)
            del old.names[old_name]
            new.names[new_name] = node
            self.on_change(
                NameChanged(node.node, (old.node, old_name), (new.node, new_name)), f"rename {source} to {target}"
            )

    def remove(self, path: Path) -> None:
        with self.lock:
            if isinstance(self._find(path), _Directory):
                raise _error(errno.EISDIR, path)
            self._unlink(path)

    def make_directory(self, path: Path) -> None:
        with self.lock:
            place, name = self._parent_and_name(path)
            if name in place.names:
                raise _error(errno.EEXIST, path)
            node = place.names[name] = _Directory(self._number())
            self.on_change(NameChanged(node.node, None, (place.node, name), "directory"), f"make directory {path}")

    def remove_directory(self, path: Path) -> None:
        with self.lock:
            if self._directory(path).names:
                raise _error(errno.ENOTEMPTY, path)
            self._unlink(path)

    def sync_directory(self, path: Path) -> None:
        with self.lock:
            self.on_change(Synced(self._directory(path).node), f"sync directory {path}")

    # -- helpers

    def _number(self) -> int:
        self._nodes += 1
        return self._nodes

    def _unlink(self, path: Path) -> None:
        place, name = self._parent_and_name(path)
        node = place.names.pop(name)
        self.on_change(NameChanged(node.node, (place.node, name), None), f"remove {path}")

    def _find(self, path: Path) -> _Node:
        node: _Node = self._root
        for name in self.resolve(path).parts[1:]:
            if isinstance(node, _File):
                raise _error(errno.ENOTDIR, path)
            if name not in node.names:
                raise _error(errno.ENOENT, path)
            node = node.names[name]
        return node

    def _directory(self, path: Path) -> _Directory:
        node = self._find(path)
        if isinstance(node, _File):
            raise _error(errno.ENOTDIR, path)
        return node

    def _parent_and_name(self, path: Path) -> tuple[_Directory, str]:
        path = self.resolve(path)
        return self._directory(path.parent), path.name

    def _make_all(self, directory: Path) -> _Directory:
        node = self._root
        for name in self.resolve(directory).parts[1:]:
            child = node.names.setdefault(name, _Directory(self._number()))
            if isinstance(child, _File):
                raise _error(errno.ENOTDIR, directory)
            node = child
        return node

    def _may_replace(self, node: _Node, there: _Node | None, source: Path, target: Path) -> None:
        if isinstance(node, _Directory) and self.resolve(source) in self.resolve(target).parents:
            raise _error(errno.EINVAL, target)
        if isinstance(there, _Directory):
            if isinstance(node, _File):
                raise _error(errno.EISDIR, target)
            if there.names:
                raise _error(errno.ENOTEMPTY, target)
        elif there is not None and isinstance(node, _Directory):
            raise _error(errno.ENOTDIR, target)


class _MemoryFile:
    def __init__(self, tree: MemoryFiles, path: Path, file: _File, generation: int, writable: bool) -> None:
        self._tree = tree
        self.path = path
        self._file = file
        self._generation: int | None = generation
        self._writable = writable

    def read(self, size: int, offset: int) -> bytes:
        with self._tree.lock:
            return bytes(self._check_open().content[offset : offset + size])

    def write(self, data: FileData, offset: int) -> None:
        with self._tree.lock:
            file = self._check_open(write=True)
            if new := bytes(data):
                change = Wrote(file.node, offset, new)
                change.apply_to(file.content)
                self._record(change, f"write {len(new)} bytes at {offset} of")

    def append(self, data: FileData) -> int:
        with self._tree.lock:
            end = len(self._check_open(write=True).content)
            self.write(data, end)
            return end

    def truncate(self, size: int) -> None:
        with self._tree.lock:
            file = self._check_open(write=True)
            if size < 0:
                raise _error(errno.EINVAL, self.path)
            change = Wrote(file.node, size, None)
            change.apply_to(file.content)
            self._record(change, f"set size {size} of")

    def preallocate(self, size: int) -> None:
        with self._tree.lock:
            if len(self._check_open(write=True).content) < size:
                self.truncate(size)

    def sync(self, *, data_only: bool = False) -> None:
        with self._tree.lock:
            self._record(Synced(self._check_open().node, data_only), "sync")

    def status(self) -> FileStatus:
        with self._tree.lock:
            return _status(self._check_open())

    def set_mode(self, mode: int) -> None:
        with self._tree.lock:
            file = self._check_open()
            file.mode = mode
            self._record(ModeSet(file.node, mode), f"set mode {mode:o} of")

    def set_owner(self, user: int, group: int) -> None:
        with self._tree.lock:
            file = self._check_open()
            file.user, file.group = user, group

    def lock(self) -> bool:
        with self._tree.lock:
            file = self._check_open()
            holder = file.holder
            if holder is None or not holder.alive():
                file.holder = self
            return file.holder is self

    def alive(self) -> bool:
        return self._generation == self._tree.generation

    def close(self) -> None:
        with self._tree.lock:
            self._generation = None
            if self._file.holder is self:
                self._file.holder = None

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _check_open(self, *, write: bool = False) -> _File:
        if not self.alive() or (write and not self._writable):
            raise _error(errno.EBADF, self.path)
        return self._file

    def _record(self, change: Change, call: str) -> None:
        self._tree.on_change(change, f"{call} {self.path}")


def _status(node: _Node) -> FileStatus:
    if isinstance(node, _Directory):
        return FileStatus("directory", 0, 0o755, os.getuid(), os.getgid(), (0, node.node))
    return FileStatus("file", len(node.content), node.mode, node.user, node.group, (0, node.node))


def _error(code: int, path: Path) -> OSError:
    return OSError(code, os.strerror(code), str(path))
