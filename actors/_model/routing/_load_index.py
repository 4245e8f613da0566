"""`LoadIndex`: find the least loaded member of a large group without reading the load of every member.

Invariants:

- A member's recorded load is a lower bound for `Cell.load`, unless the member is in `_stale`. So if the smallest
  record is still exact, no member has a smaller load.
- A member that is not in `_stale` calls `invalidate` when its load falls; see `Cell.note_lower_load`.

Design: Anyone can send to a member, and the paths that enqueue a message are the hottest, so a rise is not reported. It
is found when its record becomes the smallest. A fall is reported only once for each record, so the members of a group
that no router searches pay one comparison for each message.

Rejected:

- One lower bound for the whole group. Finding the member that has just finished a message would still take a scan.
- Comparing two random members. That is nearly as even, but a message could wait although another member is idle.
"""

from bisect import bisect_left, insort
from typing import Any, Final, final

from actors._model.core._cell import Cell, LoadObserver
from actors._model.core._internals import cell_of
lazy from actors._model.core._ref import Ref

SCANS_BEFORE_BUILD: Final = 8
"""A build costs about as much as two scans, which would be wasted on a group whose members keep changing."""


def observe(cell: Cell, observer: LoadObserver) -> None:
    """Have `cell` tell `observer` once when its load may have fallen."""
    if cell.load_indexes is None:
        cell.load_indexes = {observer}
    else:
        cell.load_indexes.add(observer)


@final
class LoadIndex:
    """The members of one group, sorted by load. It is built after a few searches with the same members."""

    def __init__(self) -> None:
        self._is_built = False
        self._scans = 0
        self._cells: list[Cell] = []
        self._positions: dict[Cell, int] = {}
        self._loads: list[int] = []
        """The recorded load at each position."""
        self._sorted: list[tuple[int, int]] = []
        """Each recorded load with its position."""
        self._stale: set[int] = set()

    def clear(self) -> None:
        """Forget the members, because one has joined or left."""
        self._scans = 0
        if self._is_built:
            self._is_built = False
            self._cells, self._positions, self._loads, self._sorted, self._stale = [], {}, [], [], set()

    def invalidate(self, cell: Cell) -> None:
        """Note that the load of `cell` may be below its record."""
        if (position := self._positions.get(cell)) is not None:
            self._stale.add(position)

    def find(self, members: tuple[Ref[Any], ...], start: int) -> int | None:
        """Return the position of the first least loaded member, counting from `start` and wrapping around.

        Return None if the caller must scan the members. That is so just after a change of membership, and if a member
        is remote or a pool, because those do not report their loads.
        """
        if not self._is_built:
            if self._scans < SCANS_BEFORE_BUILD:
                self._scans += 1
                return None
            self._build([cell_of(ref) for ref in members])
        entries = self._sorted
        if not entries:
            return None
        while self._stale:
            position = self._stale.pop()
            cell = self._cells[position]
            observe(cell, self)
            self._record(position, cell.load())
        while True:
            least, first = entries[0]
            at = bisect_left(entries, (least, start))
            must_wrap = at == len(entries) or entries[at][0] != least
            position = first if must_wrap else entries[at][1]
            load = self._cells[position].load()
            if load == least:
                return position
            self._record(position, load)

    def _build(self, cells: list[Cell]) -> None:
        self._is_built = True
        if all(type(cell) is Cell for cell in cells):
            self._cells = cells
            self._positions = {cell: position for position, cell in enumerate(cells)}
            self._loads = [cell.load() for cell in cells]
            self._sorted = sorted((load, position) for position, load in enumerate(self._loads))
            for cell in cells:
                observe(cell, self)

    def _record(self, position: int, load: int) -> None:
        del self._sorted[bisect_left(self._sorted, (self._loads[position], position))]
        insort(self._sorted, (load, position))
        self._loads[position] = load
