"""A durability model: synced contents, plus the changes that have not been synced.

It receives the changes of a `MemoryFiles` in order, and reports what could currently be on disk.
"""

import math
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise

import attrs

from ._memory_files import Change, ModeSet, NameChanged, Synced, Wrote

Entries = dict[int, dict[str, int]]  # directory inode -> name -> inode


@attrs.frozen
class FileVersions:
    """The possible on-disk versions of a file. Each sequence runs from the synced version to the newest."""

    sizes: tuple[int, ...]
    modes: tuple[int, ...]
    blocks: Mapping[int, tuple[bytes, ...]]
    """The full-length versions of each block that has more than one, by block number."""
    torn: tuple[tuple[int, bytes], ...]
    """Partly written versions of blocks, each with its block number."""
    content: bytes
    """The content with all writes applied."""
    block: int

    @property
    def count(self) -> int:
        """The number of versions without a torn block."""
        return math.prod((len(self.sizes), len(self.modes), *(len(versions) for versions in self.blocks.values())))

    def build(self, size: int, blocks: Mapping[int, bytes]) -> bytes:
        """Return the content for a given file size and choice of block versions."""
        if not blocks:
            # No block differs, so a size change can only add or remove zeros.
            return self.content if size == len(self.content) else self.content[:size].ljust(size, b"\0")
        longest = max(size, len(self.content), (max(blocks) + 1) * self.block)
        content = bytearray(self.content.ljust(longest, b"\0"))
        for number, version in blocks.items():
            content[number * self.block : (number + 1) * self.block] = version
        return bytes(content[:size])


class _FileOnDisk:
    def __init__(self, content: bytes, mode: int, block: int) -> None:
        self.content = content
        self.mode = mode
        self.block = block
        self.pending: list[Wrote | ModeSet] = []
        self._options: FileVersions | None = None

    def apply(self, change: Wrote | ModeSet) -> None:
        self.pending.append(change)
        self._options = None

    def sync(self, data_only: bool) -> None:
        options = self.options()
        self.content = options.content
        if data_only:
            self.pending = [change for change in self.pending if isinstance(change, ModeSet)]
        else:
            self.mode = options.modes[-1]
            self.pending = []
        self._options = None

    def options(self) -> FileVersions:
        if self._options is None:
            self._options = self._all_options()
        return self._options

    def _all_options(self) -> FileVersions:
        content = bytearray(self.content)
        sizes, modes = [len(content)], [self.mode]
        blocks: dict[int, list[bytes]] = {}
        for change in self.pending:
            if isinstance(change, ModeSet):
                modes.append(change.mode)
                continue
            touched = self._touched(change, len(content))
            for number in touched:
                blocks.setdefault(number, [self._version(content, number)])
            change.apply_to(content)
            sizes.append(len(content))
            for number in touched:
                blocks[number].append(self._version(content, number))
        several = {number: versions for number, each in blocks.items() if len(versions := _distinct(each)) > 1}
        torn = [
            (number, half)
            for number, versions in several.items()
            for half in _distinct([half for old, new in pairwise(versions) for half in _torn(old, new)])
            if half not in versions
        ]
        newest = bytes(content)
        return FileVersions(_distinct(sizes), _distinct(modes), several, tuple(torn), newest, self.block)

    def _touched(self, change: Wrote, size: int) -> range:
        start, end = change.offset, size
        if change.data is not None:
            end = start + len(change.data)
        return range(start // self.block, -(-end // self.block))

    def _version(self, content: bytearray, number: int) -> bytes:
        return bytes(content[number * self.block : (number + 1) * self.block]).ljust(self.block, b"\0")


class Disk:
    """A simulated disk that tracks which changes are durable."""

    def __init__(self, files: Mapping[int, tuple[bytes, int]], directories: Entries, block: int) -> None:
        self._block = block
        self._files = {node: _FileOnDisk(content, mode, block) for node, (content, mode) in files.items()}
        self._directories = {node: dict(names) for node, names in directories.items()}
        # Name changes since the oldest unsynced one, each with its call and the directories that still need a sync.
        self._changes: list[tuple[NameChanged, str, set[int]]] = []

    def apply(self, change: Change, call: str) -> None:
        """Apply the next change. `call` describes it in reports."""
        if isinstance(change, NameChanged):
            if change.made == "file":
                self._files[change.node] = _FileOnDisk(b"", change.mode, self._block)
            elif change.made == "directory":
                self._directories[change.node] = {}
            places = {place[0] for place in (change.source, change.target) if place}
            self._changes.append((change, call, places))
        elif not isinstance(change, Synced):
            self._files[change.node].apply(change)
        elif change.node in self._files:
            self._files[change.node].sync(change.data_only)
        else:
            self._sync_directory(change.node)

    def _sync_directory(self, directory: int) -> None:
        for _, _, unsynced in self._changes:
            unsynced.discard(directory)
        while self._changes and not self._changes[0][2]:
            apply_name_change(self._directories, self._changes.pop(0)[0])

    def unsynced_names(self) -> list[int]:
        """Return the indexes of the name changes that could be lost."""
        return [number for number, (_, _, unsynced) in enumerate(self._changes) if unsynced]

    def call(self, number: int) -> str:
        """Return the description of the name change at index `number`."""
        return self._changes[number][1]

    def entries(self, lost: frozenset[int]) -> Entries:
        """Return the directory contents if the name changes in `lost` do not survive."""
        entries = {node: dict(names) for node, names in self._directories.items()}
        for number, (change, _, _) in enumerate(self._changes):
            if number not in lost:
                apply_name_change(entries, change)
        return entries

    def options(self, node: int) -> FileVersions:
        """Return the possible versions of a file."""
        return self._files[node].options()

    def is_file(self, node: int) -> bool:
        return node in self._files

    def unsynced_files(self) -> Iterator[int]:
        """Yield the inodes of files with unsynced changes."""
        return (node for node, file in self._files.items() if file.pending)


def apply_name_change(entries: Entries, change: NameChanged) -> None:
    """Apply a create, rename or remove. There are no hard links, so the inode loses any previous name."""
    for names in entries.values():
        for name in [name for name, node in names.items() if node == change.node]:
            del names[name]
    if change.target is not None:
        directory, name = change.target
        entries[directory][name] = change.node


def _torn(old: bytes, new: bytes) -> Iterator[bytes]:
    """Yield torn writes: a prefix of `new` followed by the rest of `old`."""
    different = [place for place, (one, other) in enumerate(zip(old, new, strict=True)) if one != other]
    first, last = different[0], different[-1]
    for place in {first + 1, (first + last + 1) // 2, last}:
        if first < place <= last:
            yield new[:place] + old[place:]


def _distinct[V](values: Iterable[V]) -> tuple[V, ...]:
    return tuple(dict.fromkeys(values))
