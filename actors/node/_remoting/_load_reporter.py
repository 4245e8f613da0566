"""Tells another node how much an actor of this process has to do."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors._core._cell import Cell

REPORT_INTERVAL: Final = 0.02
"""Seconds between two words on one actor, at least."""


@final
class LoadReporter:
    """For one actor and one link: tells at once, and then while the actor is busy with what came by that link, until it
    has told that there is nothing to do."""

    __slots__ = ("_cell", "_is_over", "_last", "_report", "_scheduled")

    def __init__(self, cell: Cell, report: Callable[[int], object], is_over: Callable[[], bool]) -> None:
        self._cell = cell
        self._report = report
        self._is_over = is_over
        self._last = -1
        self._scheduled = False

    def schedule(self) -> None:
        """Something came for the actor."""
        if not self._scheduled:
            self._scheduled = True
            self._cell.system.timers.call_after(REPORT_INTERVAL, self._sample)

    def _sample(self) -> None:
        self._scheduled = False
        if self._cell.exit is not None or self._is_over():
            return
        load = self._cell.load()
        if load or load != self._last:
            self._last = load
            self._report(load)
            if load:
                self.schedule()
