"""The change records that `MemoryFiles` emits. `node` is an inode number, which survives renames."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypeAlias

import attrs

if TYPE_CHECKING:
    from lifecycle import FileKind

ROOT: Final = 0


@attrs.frozen
class Wrote:
    """A write. If `data` is None, a truncation to the size `offset`."""

    node: int
    offset: int
    data: bytes | None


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


Change: TypeAlias = Wrote | ModeSet | NameChanged | Synced
