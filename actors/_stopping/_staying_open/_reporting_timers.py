"""Decide which messages a draining actor accepts from the timer handlers of its descendants.

Refusing all these *reports* would lose a flush, or crash the child. Accepting them all could extend the backlog until
the deadline. These rules lie in between:

- Only a `def` handler takes reports, because it cannot wait for anything.
- Each report needs a *credit*, which a child gets for each piece of the backlog that an ancestor gives it. A collector
  can then pass on its rows, but a poller or a heartbeat cannot add work.
- A refused `tell` is lost anyway, so an accepted one is *expendable*. It is dropped at half of the timeout, or when
  another message needs its space, and a drain may leave it in the stash. It waits behind the backlog, so what its
  handler uses may have stopped. An exception therefore ends only the handler
  (`test_report_that_fails_loses_no_result_behind_it`).
- A `send` is refused, because its sender may save the data (`test_batcher_saves_what_its_parent_refuses`).
- A function actor would not survive an uncaught refusal, so its `send` is accepted. That report is not expendable.
- An `ask` is refused, and so is a control message, which would overtake the backlog. A mailbox takes no report if it is
  half full or has a budget, since the results of the backlog need that space. Nor does a coalescing mailbox, where a
  report could replace one of those results.
- If an unsupervised class actor does not catch a refusal, only the timer's handler ends. That timer then pauses,
  because each refusal could lose an item, unless the backlog waits for the actor's reply or its end. Any other actor
  crashes. A child that crashes with the `ActorStopped` of its draining parent does not crash that parent.

Rejected:

- Accepting reports for an `async` handler. It may wait for a service that is stopping too, or take the actor past its
  supervisor's limit (`test_reports_leave_a_final_write_in_its_share`).
- Accepting every report for a `def` handler. It cannot wait, but it can block, or pass the work on to another actor
  (`test_poller_adds_no_work_through_a_def_handler`).
- Accepting the `send` of a child that does not catch a refusal. The exception still keeps it from deleting its data.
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

MAX_NAMED = 5


@final
class ReportingTimers:
    """The credits of each actor in a shutdown, and the *reports* that its timer handlers have sent with them."""

    def __init__(self) -> None:
        self._balance: Counter[Cell] = Counter()
        """The credits that each actor has earned, minus those that it has used."""
        self._backlog_ends: dict[Cell, int] = {}
        """The value of each actor's `handled` at which it has finished the messages from before the shutdown."""
        self._expendable: dict[Cell, dict[int, MessageEnvelope]] = {}
        """For each ancestor, the envelopes of its expendable reports by `id`. Holding one keeps its `id` unique."""
        self._may_hold_reports: set[Cell] = set()
        """The ancestors that have accepted an expendable report since their mailbox was last searched for them."""
        self._sending: MessageEnvelope | None = None
        self._paused: dict[Cell, dict[object, Cell]] = {}
        """For each child, the `TickMark.series` whose handlers did not catch a refusal, and who has refused."""
        self.paused_paths: list[str] = []
        """The first few children that have had such a series, for the log."""

    def forget(self, cell: Cell) -> None:
        """Forget an actor that has terminated."""
        del self._balance[cell]
        self._backlog_ends.pop(cell, None)
        self._expendable.pop(cell, None)
        self._may_hold_reports.discard(cell)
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

    def accepts(self, ancestor: Cell, child: Cell, item: MessageEnvelope, *, is_early: bool) -> bool:
        """Return whether `ancestor` accepts the report `item`. `is_early` means before `StopPolicy.reports_end`."""
        message, _, ask = item
        if ask is not None or self._balance[child] <= 0 or not _can_take_report(ancestor, message):
            return False
        if not self._is_send(child, message):
            return is_early
        would_survive_refusal = child.body.can_resume(child)
        return not would_survive_refusal

    def record_report(self, ancestor: Cell, child: Cell, item: MessageEnvelope) -> None:
        """Record that `ancestor` accepts a report."""
        self._balance[child] -= 1
        if not self._is_send(child, item[0]):
            self._expendable.setdefault(ancestor, {})[id(item)] = item
            self._may_hold_reports.add(ancestor)

    def is_handling_report(self, cell: Cell) -> bool:
        """Return whether the current message of `cell` is an expendable report."""
        return id(cell.current) in self._expendable.get(cell, ())

    def count_unread_reports(self, cell: Cell) -> int:
        """Count the expendable reports that `cell` has queued or stashed."""
        reports = self._expendable.get(cell)
        return sum(id(item) in reports for item in cell.unread()) if reports else 0

    def make_room(self, cell: Cell) -> None:
        """Drop the expendable reports in the full mailbox of `cell`."""
        if cell in self._may_hold_reports:
            self._may_hold_reports.remove(cell)
            cell.mailbox.drop(self._expendable[cell])

    def drop_unread_reports(self) -> None:
        """Drop the expendable reports in all mailboxes."""
        for ancestor, reports in list(self._expendable.items()):
            ancestor.mailbox.drop(reports)

    def pause(self, child: Cell, series: object, ancestor: Cell) -> None:
        """Pause a series of ticks until `ancestor` is idle, because each refusal could lose an item."""
        self._paused.setdefault(child, {})[series] = ancestor
        if len(self.paused_paths) < MAX_NAMED and child.path not in self.paused_paths:
            self.paused_paths.append(child.path)

    def paused_for(self, child: Cell, series: object) -> Cell | None:
        """Return the ancestor for whose backlog this series of ticks to `child` has to pause, if any."""
        ancestor = self._paused.get(child, {}).get(series)
        return None if ancestor is None or _is_awaited(child, ancestor) else ancestor


def _can_take_report(ancestor: Cell, message: object) -> bool:
    """Return whether the message would leave the backlog of `ancestor` undisturbed."""
    box = ancestor.mailbox
    # The results of the backlog need space too (`test_reports_leave_room_for_results`).
    has_spare_room = box.spec.budget is None and box.free() > box.spec.limit // 2
    overtakes_backlog = box.is_control[type(message)]
    may_replace_message = box.keys is not None
    return has_spare_room and not (overtakes_backlog or may_replace_message) and _has_def_handler(ancestor, message)


def _has_def_handler(cell: Cell, message: object) -> bool:
    """Return whether a `def` handler takes the message, in an actor that could continue after its exception."""
    if cell.target is None or not cell.body.can_resume(cell):
        return False
    return cell.target.handlers_.takes_synchronously(type(message))


def _is_awaited(child: Cell, ancestor: Cell) -> bool:
    """Return whether the backlog may depend on the next tick (`test_timer_keeps_running_for_a_parent_that_waits`)."""
    has_postponed_work = child.deferred is not None and (child.deferred.owes_reply or bool(child.deferred.stashed))
    waits = () if ancestor.waits is None else ancestor.waits.tracked or ()
    return has_postponed_work or any(wait.stop_of is each for wait in waits for each in child.lineage())
