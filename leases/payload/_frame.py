"""The parts of a value in one: a line with their sizes, and then all of them in a row."""

from __future__ import annotations

import re
from itertools import accumulate
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ._store import Parts

FORMAT = 1
"""The format of all that payload stores write."""

_SIZES = re.compile(rb"(?:[0-9]{1,15}(?:,[0-9]{1,15})*)?")


class Unreadable(ValueError):
    """What is stored is no value; the text says why, without what is stored. `newer` is its format if that is one of a
    later version."""

    def __init__(self, problem: str, newer: int = 0) -> None:
        super().__init__(problem)
        self.newer = newer


def read_sizes(written: bytes) -> tuple[int, ...]:
    """Sizes with commas between them. Raises Unreadable."""
    if not _SIZES.fullmatch(written):
        raise Unreadable("its list of part sizes is invalid")
    return tuple(map(int, written.split(b","))) if written else ()


def framed(parts: Sequence[bytes | memoryview]) -> bytes:
    """The parts, which are flat, in one."""
    head = f"{FORMAT} {','.join([str(len(part)) for part in parts])}\n"
    return b"".join([head.encode(), *parts])


def unframed(value: bytes) -> Parts:
    """The parts again, each copied once. Raises Unreadable."""
    end = value.find(b"\n")
    version, _, written = value[: max(end, 0)].partition(b" ")
    check_format(version)
    sizes = read_sizes(written)
    rest = memoryview(value)[end + 1 :]
    if len(rest) != sum(sizes):
        raise Unreadable(f"it has {len(rest)} bytes instead of {sum(sizes)}")
    return tuple([bytes(rest[stop - size : stop]) for size, stop in zip(sizes, accumulate(sizes), strict=True)])


def check_format(version: bytes) -> None:
    """Raises Unreadable if it is another format than this version writes."""
    if not version.isdigit() or len(version) > 9:
        raise Unreadable("it was not written by a payload store")
    if int(version) != FORMAT:
        raise Unreadable("its format is not supported", int(version))
