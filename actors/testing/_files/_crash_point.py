"""Enumerate or sample the disk images that a power loss at one instant could leave."""

import math
import random
from collections.abc import Iterator
from itertools import chain, combinations, product
from pathlib import Path
from typing import Final

import attrs

from ._memory_files import ROOT
lazy from ._disk import Disk, Entries, FileVersions

_MAX_ENUMERATED_CHANGES: Final = 10  # with more unsynced name changes, `count` returns an upper bound


@attrs.frozen
class DiskImage:
    """One possible state of the file system after a power loss."""

    files: tuple[tuple[Path, bytes, int], ...]
    """Path, content and mode."""
    directories: tuple[Path, ...]
    lost: tuple[str, ...]
    """Descriptions of the changes that were lost."""


@attrs.frozen
class _Layout:
    """The directory tree that results from losing a given set of name changes."""

    files: tuple[tuple[Path, int], ...]
    directories: tuple[Path, ...]
    lost: tuple[str, ...]


@attrs.frozen
class _FileVersion:
    """One version of a file."""

    content: bytes
    mode: int
    newest: bool


class CrashPoint:
    """A view of a disk at the instant of a power loss. Invalid once another change is applied to the disk."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._versions: dict[int, tuple[list[_FileVersion], list[list[_FileVersion]]]] = {}

    def count(self) -> int:
        """Return the number of images, including duplicates. With many unsynced names, this is an upper bound."""
        names = self._disk.unsynced_names()
        if len(names) <= _MAX_ENUMERATED_CHANGES:
            return sum(self._count_versions([node for _, node in layout.files]) for layout in self._layouts())
        everything = self._count_versions(list(self._disk.unsynced_files()))
        return everything << len(names)

    def _count_versions(self, nodes: list[int]) -> int:
        each = [self._disk.options(node) for node in nodes]
        whole = math.prod(options.count for options in each)
        torn = ((options, number) for options in each for number, _ in options.torn)
        return whole + sum(whole // len(options.blocks[number]) for options, number in torn)

    # -- exhaustive enumeration

    def enumerate_all(self) -> Iterator[DiskImage]:
        """Yield every image at least once. Each has at most one torn block."""
        for layout in self._layouts():
            nodes = [node for _, node in layout.files]
            whole = [self._all_versions(node)[0] for node in nodes]
            for found in product(*whole):
                yield _image(layout, found)
            for place, node in enumerate(nodes):
                for torn in self._all_versions(node)[1]:
                    for found in product(*whole[:place], torn, *whole[place + 1 :]):
                        yield _image(layout, found)

    def _layouts(self) -> Iterator[_Layout]:
        names = self._disk.unsynced_names()
        seen: set[tuple[tuple[Path, int], ...]] = set()
        for lost in chain.from_iterable(combinations(names, size) for size in range(len(names) + 1)):
            layout = self._layout(lost)
            key = (*layout.files, *((path, ROOT) for path in layout.directories))
            if key not in seen:
                seen.add(key)
                yield layout

    def _layout(self, lost: tuple[int, ...]) -> _Layout:
        files, directories = _walk(self._disk, self._disk.entries(frozenset(lost)))
        # Sort by inode: temporary file names vary between runs, and sampling must be reproducible.
        files.sort(key=lambda file: file[1])
        return _Layout(tuple(files), tuple(directories), tuple(map(self._disk.call, lost)))

    def _all_versions(self, node: int) -> tuple[list[_FileVersion], list[list[_FileVersion]]]:
        """Return a file's versions without torn blocks, and a list of versions for each possible torn block."""
        if node not in self._versions:
            options = self._disk.options(node)
            whole = list(_choose(options, {}))
            torn = [list(_choose(options, {number: version})) for number, version in options.torn]
            self._versions[node] = (whole, torn)
        return self._versions[node]

    # -- sampling

    def sample(self, number: int, rng: random.Random) -> Iterator[DiskImage]:
        """Yield `number` images: edge cases first (nothing, everything or one change lost), then random ones."""
        names = self._disk.unsynced_names()
        edges = [(lost, oldest) for lost in ((), tuple(names)) for oldest in (False, True)]
        single: list[tuple[tuple[int, ...], bool]] = [((name,), oldest) for name in names for oldest in (False, True)]
        single += [(tuple(other for other in names if other != name), False) for name in names]
        rng.shuffle(single)
        left = number
        for lost, oldest in [*edges, *single][: max(4, number // 2)]:
            layout = self._layout(lost)
            yield _image(layout, tuple(_edge(self._disk.options(node), oldest) for _, node in layout.files))
            left -= 1
        for _ in range(left):
            yield self._one(names, rng)

    def _one(self, names: list[int], rng: random.Random) -> DiskImage:
        odds = rng.choice((0.0, 0.1, 0.5, 0.9))
        layout = self._layout(tuple(name for name in names if rng.random() < odds))
        age = rng.choice((0.1, 0.5, 0.9))
        found: list[_FileVersion] = []
        tear = rng.random() < 0.3
        for _, node in layout.files:
            options = self._disk.options(node)
            blocks = {place: _pick(versions, age, rng) for place, versions in options.blocks.items()}
            if tear and options.torn:
                place, half = rng.choice(options.torn)
                blocks[place] = half
                tear = False
            found.append(_file_version(options, _pick(options.sizes, age, rng), _pick(options.modes, age, rng), blocks))
        return _image(layout, tuple(found))


def _walk(disk: Disk, entries: Entries) -> tuple[list[tuple[Path, int]], list[Path]]:
    files: list[tuple[Path, int]] = []
    directories: list[Path] = []
    todo = [(Path("/"), ROOT)]
    while todo:
        place, directory = todo.pop()
        for name, node in entries[directory].items():
            if disk.is_file(node):
                files.append((place / name, node))
            else:
                directories.append(place / name)
                todo.append((place / name, node))
    return files, directories


def _choose(options: FileVersions, fixed: dict[int, bytes]) -> Iterator[_FileVersion]:
    free = {number: versions for number, versions in options.blocks.items() if number not in fixed}
    for size, mode, chosen in product(options.sizes, options.modes, product(*free.values())):
        yield _file_version(options, size, mode, dict(zip(free, chosen, strict=True)) | fixed)


def _edge(options: FileVersions, oldest: bool) -> _FileVersion:
    end = 0 if oldest else -1
    blocks = {number: versions[end] for number, versions in options.blocks.items()}
    return _file_version(options, options.sizes[end], options.modes[end], blocks)


def _file_version(options: FileVersions, size: int, mode: int, blocks: dict[int, bytes]) -> _FileVersion:
    content = options.build(size, blocks)
    return _FileVersion(content, mode, content == options.content and mode == options.modes[-1])


def _pick[V](versions: tuple[V, ...], age: float, rng: random.Random) -> V:
    return versions[-1] if rng.random() >= age else rng.choice(versions)


def _image(layout: _Layout, found: tuple[_FileVersion, ...]) -> DiskImage:
    pairs = [(path, each) for (path, _), each in zip(layout.files, found, strict=True)]
    files = tuple((path, each.content, each.mode) for path, each in pairs)
    old = tuple(f"some unsynced changes to {path}" for path, each in pairs if not each.newest)
    return DiskImage(files, layout.directories, layout.lost + old)
