"""Decide which messages a draining actor accepts from the timer handlers of its descendants.

Refusing all these *reports* would lose a flush, or crash the child. Accepting them all could extend the backlog until
the deadline. The rule is that accepting a report must not lose what refusing it would have saved:

- A report for a `def` handler is accepted, because that handler cannot wait.
- Any other `send` is refused. Its sender can deal with a refusal, but not with a loss at the deadline
  (`test_batcher_saves_what_a_slow_parent_refuses`).
- Any other `tell` needs a *credit*, and is dropped at the cutoff to leave time for the ancestor's hook. A child has one
  credit, and gets another for each piece of the backlog that an ancestor gives it. A collector can then pass on its
  rows, but a poller cannot add work.
- Reports queue behind the backlog, so what their handlers use may have stopped. A refusal there ends only that handler.
  A function actor could not go on, so it gets no reports (`test_forwarding_a_late_report_fails_nobody`).

Rejected:

- Pausing a timer instead of refusing its messages. Its tick may also refill a rate limiter or renew a session that the
  backlog needs (`test_tick_does_its_other_work_although_its_report_is_refused`).
- Accepting an `ask`. The child would wait behind the whole backlog before it begins its own share of the work
  (`test_ask_does_not_make_the_child_wait_behind_the_backlog`).
- Restarting a function actor that does not catch the refusal. Its setup may not be safe to repeat.
"""

from __future__ import annotations

from collections import Counter
from contextlib import contextmanager
from typing import TYPE_CHECKING, final

from actors._mailbox._envelopes import timer_of

if TYPE_CHECKING:
    from collections.abc import Generator

    from actors._core._cell import Cell
    from actors._mailbox._envelopes import MessageEnvelope


@final
class ReportingTimers:
    """The credits of each actor in a shutdown, and the *reports* that its timer handlers have sent with them."""

    def __init__(self) -> None:
        self._balance: Counter[Cell] = Counter()
        """The credits that each actor has earned, minus those that it has used."""
        self._backlog_ends: dict[Cell, int] = {}
        """The value of each actor's `handled` at which it has finished the messages from before the shutdown."""
        self._accepted: dict[Cell, dict[tuple[int, Cell], object]] = {}
        """For each ancestor, its reports by their `id` and sender. Holding a report keeps its `id` unique."""
        self._told: dict[Cell, list[tuple[object, Cell]]] = {}
        """For each ancestor, the reports that have used a credit, and their senders."""
        self._sending: MessageEnvelope | None = None
        self._paused: dict[Cell, dict[object, Cell]] = {}
        """For each child, the `TickMark.series` whose handlers did not catch a refusal, and who has refused."""

    def forget(self, cell: Cell) -> None:
        """Forget an actor that has terminated."""
        del self._balance[cell]
        self._backlog_ends.pop(cell, None)
        self._accepted.pop(cell, None)
        self._told.pop(cell, None)
        self._paused.pop(cell, None)

    # -- credits

    def record_backlog(self, child: Cell) -> None:
        """Count the messages that `child` has yet to finish when the shutdown begins."""
        items = [*child.undelivered(), *([] if child.current is None else [child.current])]
        if items:
            self._backlog_ends[child] = child.handled + len(items)
        if count := sum(item[1] is not child and timer_of(item) is None for item in items):
            self._balance[child] += count

    def record_input(self, child: Cell, sender: Cell) -> None:
        """Count a message to `child`, unless an ancestor sends it for work that its subtree has added in a shutdown."""
        source = None if sender.current is None else sender.current[1]
        # Each acknowledgment would otherwise pay for the next poll (`test_acknowledgments_give_a_poller_no_credit`).
        is_from_subtree = source is not None and sender in source.lineage()
        is_backlog_from_others = source is not child and self._is_in_backlog(sender)
        if sender in child.lineage() and (is_backlog_from_others or not is_from_subtree):
            self._balance[child] += 1
            self._paused.pop(child, None)

    def _is_in_backlog(self, cell: Cell) -> bool:
        return cell.handled < self._backlog_ends.get(cell, 0)

    # -- reports

    @contextmanager
    def sending(self, item: MessageEnvelope) -> Generator[None, None, None]:
        """Mark `item` as coming from `send` while a mailbox decides on it. Its envelope is like that of a `tell`."""
        self._sending = item
        try:
            yield
        finally:
            self._sending = None

    def _is_send(self, child: Cell, message: object) -> bool:
        return self._sending is not None and self._sending[0] is message and self._sending[1] is child

    def accepts(self, ancestor: Cell, child: Cell, item: MessageEnvelope) -> bool:
        """Return whether `ancestor` accepts the report `item`."""
        message, _, ask = item
        box, is_send = ancestor.mailbox, self._is_send(child, message)
        can_wait = is_send and box.spec.policy == "wait"
        if ask is not None or not ancestor.body.can_resume(ancestor) or not (can_wait or _has_spare_room(ancestor)):
            return False
        if not _may_take_time(ancestor, message):
            return True
        overtakes_backlog = box.is_control[type(message)]
        has_credit = self._balance[child] >= 0  # The first one is free.
        return has_credit and not overtakes_backlog and not is_send

    def record_report(self, ancestor: Cell, child: Cell, message: object) -> None:
        """Record that `ancestor` accepts a report."""
        self._accepted.setdefault(ancestor, {})[id(message), child] = message
        if _may_take_time(ancestor, message) and not self._is_send(child, message):
            self._balance[child] -= 1
            self._told.setdefault(ancestor, []).append((message, child))

    def is_handling_report(self, cell: Cell) -> bool:
        """Return whether the current message of `cell` is a report that it has accepted in the shutdown."""
        if cell.current is None or self._is_in_backlog(cell):  # The same object may have been sent earlier too.
            return False
        message, sender, _ = cell.current
        return sender is not None and (id(message), sender) in self._accepted.get(cell, ())

    def drop_unread_reports(self) -> None:
        """Drop the queued reports that have used a credit."""
        told, self._told = self._told, {}
        for ancestor, reports in told.items():
            left = Counter((id(message), child) for message, child in reports)
            unread: set[int] = set()
            for item in reversed(ancestor.mailbox.data):  # The same object may also be in the backlog, further ahead.
                message, sender, _ = item
                if sender is not None and left[id(message), sender] > 0:
                    left[id(message), sender] -= 1
                    unread.add(id(item))
            ancestor.mailbox.drop(unread)

    def pause(self, child: Cell, series: object, ancestor: Cell) -> None:
        """Pause a series of ticks until `child` has a credit again, because each refusal could lose an item."""
        self._paused.setdefault(child, {})[series] = ancestor

    def paused_for(self, child: Cell, series: object) -> Cell | None:
        """Return the ancestor for whose backlog this series of ticks to `child` has to pause, if any."""
        ancestor = self._paused.get(child, {}).get(series)
        return None if ancestor is None or _is_awaited(child, ancestor) else ancestor


def _has_spare_room(ancestor: Cell) -> bool:
    """Return whether a report leaves room for the backlog's results (`test_reports_leave_room_for_results`)."""
    box = ancestor.mailbox
    return box.spec.budget is None and box.free() > box.spec.limit // 2


def _may_take_time(ancestor: Cell, message: object) -> bool:
    """Return whether the message could delay the ancestor."""
    cls = type(message)
    if cls not in ancestor.sync_handlers:
        return True
    # A `def` handler cannot wait, but it can block. No timer fires meanwhile, so only the next message shows that.
    item = ancestor.current or next(iter(ancestor.unread()), None)
    return item is not None and type(item[0]) is cls


def _is_awaited(child: Cell, ancestor: Cell) -> bool:
    """Return whether the backlog may depend on the next tick (`test_timer_keeps_running_for_a_parent_that_waits`)."""
    has_postponed_work = child.deferred is not None and (child.deferred.owes_reply or bool(child.deferred.stashed))
    waits = () if ancestor.waits is None else ancestor.waits.tracked or ()
    return has_postponed_work or any(wait.stop_of is each for wait in waits for each in child.lineage())
