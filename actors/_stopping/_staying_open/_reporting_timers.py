"""Pause the timers with which children add to the backlog of a draining ancestor.

Refusing such a message would lose a flush, or crash the child. Accepting every one could extend the backlog until the
deadline. So the message is accepted, and its timer pauses until the child has something new to report.

Rejected:

- Pausing all timers of the child. The others may flush a buffer or keep a connection alive
  (`test_other_timers_of_a_feeding_child_keep_running`).
- Pausing for a `def` handler too. A tick often does its own work and then reports it, which takes the ancestor no time
  (`test_tick_that_reports_its_own_work_keeps_running`).
- Pausing only while the ancestor handles that class of message. A poller's items would pile up behind other work
  (`test_poller_does_not_add_to_a_backlog_of_other_messages`).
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
        self._sent: dict[Cell, dict[object, set[tuple[Cell, type[object]]]]] = {}
        """For each child and each `TickMark.series`, the ancestors with the classes that they were sent."""

    def record_report(self, child: Cell, ancestor: Cell, message: object) -> None:
        """Record that the running handler of `child`, which has a timer's message, sends to `ancestor`."""
        tick = None if child.current is None else timer_of(child.current)
        # A flush must still follow the rows that are queued behind this tick
        # (`test_rows_that_are_queued_behind_a_flush_are_flushed_too`).
        if tick is not None and not _has_queued_input(child):
            self._sent.setdefault(child, {}).setdefault(tick.series, set()).add((ancestor, type(message)))

    def record_input(self, child: Cell, sender: Cell) -> None:
        """Resume the timers of `child`, which gets a message from another actor, unless that only answers its own."""
        # Each acknowledgment would otherwise start the next poll (`test_acknowledgments_do_not_resume_a_poller`).
        is_answer = sender.current is not None and sender.current[1] is child
        if not is_answer:
            self.forget(child)

    def forget(self, child: Cell) -> None:
        """Forget what the timers of `child` have sent."""
        self._sent.pop(child, None)

    def paused_for(self, child: Cell, series: object) -> list[Cell]:
        """Return the ancestors for whose backlog this series of ticks to `child` has to pause."""
        sent = self._sent.get(child, {}).get(series, ())
        return [ancestor for ancestor, cls in sent if _adds_work(ancestor, cls) and not _is_awaited(child, ancestor)]


def _has_queued_input(child: Cell) -> bool:
    return any(item[1] is not child and timer_of(item) is None for item in child.undelivered())


def _adds_work(ancestor: Cell, cls: type[object]) -> bool:
    """Return whether another message of this class could delay the ancestor, or displace one of its backlog."""
    if cls not in ancestor.sync_handlers or ancestor.mailbox.free() <= 0:
        return True
    # A `def` handler cannot wait, but it can block. No timer fires meanwhile, so only the next message shows that.
    item = ancestor.current or next(iter(ancestor.unread()), None)
    return item is not None and type(item[0]) is cls


def _is_awaited(child: Cell, ancestor: Cell) -> bool:
    """Return whether the backlog may depend on the next tick (`test_timer_keeps_running_for_a_parent_that_waits`)."""
    has_postponed_work = child.deferred is not None and (child.deferred.owes_reply or bool(child.deferred.stashed))
    waits = () if ancestor.waits is None else ancestor.waits.tracked or ()
    return has_postponed_work or any(wait.stop_of is each for wait in waits for each in child.lineage())
