"""The tree of actors as lists, read in slices so that no other task waits for it."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Final, final

import attrs
import trio

from actors._telemetry._dump import body_name, walk

from ._panels import part_of

if TYPE_CHECKING:
    from actors._core._cell import Cell
    from actors._core._system import System
    from actors._mailbox._queue import MessageQueue

    from ._panels import Found, PartName

SLICE: Final = 0.001
"""Seconds for which a look at many actors may hold up everybody else."""

SHARE: Final = 50
"""A tree that takes long to read is read again after this many times as long, and not before."""


@final
class YieldTimer:
    """Says when it is time to let others run."""

    __slots__ = ("_until",)

    def __init__(self) -> None:
        self._until = time.perf_counter() + SLICE

    @property
    def is_over(self) -> bool:
        """Whether the slice is."""
        return time.perf_counter() > self._until

    async def rest(self) -> None:
        """A checkpoint, and a new slice."""
        await trio.lowlevel.checkpoint()
        self._until = time.perf_counter() + SLICE


@final
@attrs.frozen(eq=False)
class Tree:
    """The actors of a system in tree order: parents first, siblings in start order. The lists run parallel, and stay
    as they are; a number that says where an actor is in them is its *place*."""

    cells: list[Cell] = attrs.field(factory=list["Cell"])
    boxes: list[MessageQueue] = attrs.field(factory=list["MessageQueue"])
    levels: list[int] = attrs.field(factory=list[int])
    paths: list[str] = attrs.field(factory=list[str])
    texts: list[str] = attrs.field(factory=list[str])
    """What a filter looks at, in lower case."""
    widths: list[int] = attrs.field(factory=list[int])
    """How many children each has."""
    ends: list[int] = attrs.field(factory=list[int])
    """The place of the first that is not below it."""
    parts: Found = attrs.field(factory=dict["PartName", "list[Cell]"])
    """The components that have more to show."""

    def __len__(self) -> int:
        return len(self.cells)

    def find(self, path: str) -> int | None:
        """The place of the actor at that path."""
        try:
            return self.paths.index(path)
        except ValueError:
            return None


@final
class Index:
    """Keeps the tree of a system."""

    def __init__(self, system: System) -> None:
        self.tree: Tree = Tree()
        """Is replaced when actors have come or gone, never changed."""
        self._system = system
        self._changes = -1
        self._next = 0.0
        self._lock = trio.Lock()

    def __repr__(self) -> str:
        return f"<Index of {self._system.name}, {len(self.tree)} actors>"

    async def refresh(self) -> Tree:
        """Read the tree again if it is another one. A checkpoint, at least once per slice."""
        async with self._lock:
            began, changes = time.perf_counter(), self._system.changes
            if self._changes != changes and began >= self._next:
                self.tree = await read_tree(self._system)
                self._changes = changes
                took = time.perf_counter() - began
                self._next = began + took * SHARE if took > SLICE else 0.0
        return self.tree


async def read_tree(system: System) -> Tree:
    """The tree as it is now; an actor that comes or goes meanwhile may be in it or not."""
    pace, tree = YieldTimer(), Tree()
    open_: list[int] = []
    """The places of those whose subtree is being read."""
    known: dict[type[object], PartName | None] = {}
    for cell, level, path, width in walk(system):
        if pace.is_over:
            await pace.rest()
        place = len(tree.cells)
        while open_ and tree.levels[open_[-1]] >= level:
            tree.ends[open_.pop()] = place
        open_.append(place)
        tree.cells.append(cell)
        tree.boxes.append(cell.box)
        tree.levels.append(level)
        tree.paths.append(path)
        tree.texts.append(f"{path} {body_name(cell)}".lower())
        tree.widths.append(width)
        tree.ends.append(place + 1)
        kind: object = cell.body.factory if cell.target is None else type(cell.target)
        if isinstance(kind, type):
            if kind not in known:
                known[kind] = part_of(kind)
            part = known[kind]
            if part is not None:
                tree.parts.setdefault(part, []).append(cell)
    for place in open_:
        tree.ends[place] = len(tree.cells)
    return tree
