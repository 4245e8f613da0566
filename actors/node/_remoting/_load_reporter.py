"""Tells another node how much an actor of this process has to do."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors._core._cell import Cell

EVERY: Final = 0.02
"""Seconds between two words on one actor, at least."""


@final
class LoadReporter:
    """For one actor and one link: tells at once, and then while the actor is busy with what came by that link, until it
    has told that there is nothing to do."""

    __slots__ = ("_cell", "_is_over", "_last", "_tell", "_waits")

    def __init__(self, cell: Cell, tell: Callable[[int], object], is_over: Callable[[], bool]) -> None:
        self._cell = cell
        self._tell = tell
        self._is_over = is_over
        self._last = -1
        self._waits = False

    def stir(self) -> None:
        """Something came for the actor."""
        if not self._waits:
            self._waits = True
            self._cell.system.timers.call_after(EVERY, self._look)

    def _look(self) -> None:
        self._waits = False
        if self._cell.exit is not None or self._is_over():
            return
        load = self._cell.load()
        if load or load != self._last:
            self._last = load
            self._tell(load)
            if load:
                self.stir()
