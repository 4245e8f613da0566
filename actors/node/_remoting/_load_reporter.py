"""Report a local actor's load to a peer, for `least_loaded` routing."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors._core._cell import Cell

REPORT_INTERVAL: Final = 0.02
"""Minimum seconds between reports for one actor."""


@final
class LoadReporter:
    """The reporter for one actor and link. After each message, it reports periodically until the actor is idle."""

    __slots__ = ("_cell", "_is_over", "_last", "_report", "_scheduled")

    def __init__(self, cell: Cell, report: Callable[[int], object], is_over: Callable[[], bool]) -> None:
        self._cell = cell
        self._report = report
        self._is_over = is_over
        self._last = -1
        self._scheduled = False

    def schedule(self) -> None:
        """Schedule a report, unless one is pending."""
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
