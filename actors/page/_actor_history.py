"""What every actor has done in the last five minutes, in few bytes, so that its plots are there when it is opened."""

from __future__ import annotations

from array import array
from collections import deque
from itertools import pairwise
from typing import TYPE_CHECKING, Final, final

import attrs

if TYPE_CHECKING:
    from actors._core._cell import Cell

    from ._history import Sample
    from ._tree_index import Tree

EVERY: Final = 5.0
"""Seconds between two marks, at least."""

KEPT: Final = 60
"""Marks that are kept."""

MASK: Final = 2**32 - 1
"""Counts are kept by their last 32 bits: only differences are wanted."""


@attrs.frozen(eq=False)
class _Mark:
    """Numbers of all actors, by their seats."""

    at: float
    handled: array[int]
    queued: array[int]


@final
class Archive:
    """What each actor had handled, and had queued, at the last marks. Takes about 600 bytes for each actor.

    An actor has a *seat* while it lives: its place in the arrays. So a mark is two arrays, whoever comes and goes.
    """

    def __init__(self) -> None:
        self._count = 0
        """How many marks there have ever been."""
        self._marks: deque[_Mark] = deque(maxlen=KEPT)
        self._tree: Tree | None = None
        self._seats: dict[Cell, tuple[int, int]] = {}
        """The seat of each actor, and how many marks there were before it had that."""
        self._free: list[int] = []
        self._places: list[int] = []
        """By seat, the place in the tree; that after the last actor for a free seat."""

    def __repr__(self) -> str:
        return f"<Archive of {len(self._seats)} actors, {self._count} marks>"

    def is_due(self, now: float) -> bool:
        """Whether it is time for a mark."""
        return not self._marks or now >= self._marks[-1].at + EVERY

    def mark(self, now: float, tree: Tree, handled: list[int], queued: list[int]) -> None:
        """Note the numbers of all actors of the tree; others are forgotten."""
        if tree is not self._tree:
            self._seat(tree)
        numbers = [array("I", [line[place] & MASK for place in self._places]) for line in ([*handled, 0], [*queued, 0])]
        self._marks.append(_Mark(now, *numbers))
        self._count += 1

    def _seat(self, tree: Tree) -> None:
        places = {cell: place for place, cell in enumerate(tree.cells)}
        for cell in [cell for cell in self._seats if cell not in places]:
            self._free.append(self._seats.pop(cell)[0])
        taken = len(self._places)
        for cell in places:
            if cell not in self._seats:
                seat = self._free.pop() if self._free else taken
                taken = max(taken, seat + 1)
                self._seats[cell] = seat, self._count
        self._places = [len(tree)] * taken
        for cell, (seat, _) in self._seats.items():
            self._places[seat] = places[cell]
        self._tree = tree

    def samples(self, cell: Cell) -> list[Sample]:
        """The time of each mark, the messages handled per second until then, and the messages queued."""
        if cell not in self._seats:
            return []
        seat, since = self._seats[cell]
        marks = list(self._marks)[max(0, since - self._count + len(self._marks)) :]
        found: list[Sample] = []
        for before, mark in pairwise(marks):
            rate = ((mark.handled[seat] - before.handled[seat]) & MASK) / (mark.at - before.at)
            found.append((mark.at, round(rate, 1), mark.queued[seat]))
        return found
