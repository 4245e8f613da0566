"""Pause the timers with which children add to the backlog of a draining ancestor.

Refusing such a message would lose a flush, or crash the child. Accepting every one could extend the backlog until the
deadline. So the message is accepted, and its timer pauses until the child has something new to report.

Only that timer pauses, because the child's other timers may flush a buffer or keep a connection alive
(`test_other_timers_of_a_reporting_child_keep_running`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from actors._mailbox._envelopes import timer_of

if TYPE_CHECKING:
    from actors._core._cell import Cell


@final
class ReportingTimers:
    """The timers whose handlers have sent to a draining ancestor since another actor last sent to their actor."""

    def __init__(self) -> None:
        self._ancestors: dict[Cell, dict[object, Cell]] = {}
        """For each child, the recipient of each series of ticks; see `TickMark.series`."""

    def record_report(self, child: Cell, ancestor: Cell) -> None:
        """Record that the running handler of `child`, which has a timer's message, sends to `ancestor`."""
        tick = None if child.current is None else timer_of(child.current)
        # A flush must still follow the rows that are queued behind this tick
        # (`test_rows_that_are_queued_behind_a_flush_are_flushed_too`).
        if tick is not None and not _has_queued_input(child):
            self._ancestors.setdefault(child, {})[tick.series] = ancestor

    def resume(self, child: Cell) -> None:
        """Let all timers of the child run again."""
        self._ancestors.pop(child, None)

    def paused_for(self, child: Cell, series: object) -> Cell | None:
        """Return the ancestor for whose backlog this series of ticks to `child` has to pause, if there is one."""
        ancestor = self._ancestors.get(child, {}).get(series)
        return None if ancestor is None or _is_awaited(child, ancestor) else ancestor


def _has_queued_input(child: Cell) -> bool:
    return any(item[1] is not child and timer_of(item) is None for item in child.undelivered())


def _is_awaited(child: Cell, ancestor: Cell) -> bool:
    """Return whether the backlog may depend on the next tick (`test_timer_keeps_running_for_a_parent_that_waits`)."""
    has_postponed_work = child.deferred is not None and (child.deferred.owes_reply or bool(child.deferred.stashed))
    waits = () if ancestor.waits is None else ancestor.waits.tracked or ()
    return has_postponed_work or any(wait.stop_of in child.lineage() for wait in waits)
