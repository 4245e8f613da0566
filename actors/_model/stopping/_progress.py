"""Observe stopping actors for `StopPolicy`: their progress, and a start that is blocked.

Progress is polled, so that the message loop needs no bookkeeping, and a stop that ends before the first poll pays
nothing.
"""

import logging
from collections.abc import Hashable, Iterable
from typing import Final, final

from actors._model.mailbox._envelopes import needs_processing
from lifecycle._util._acquisitions import acquiring_since
lazy from actors._model.core._cell import Cell

from ._policy import Progress, StopPolicy

MAX_SCANNED: Final = 16
"""The longest mailbox in which a poll tells messages from timer ticks, which come and go in an idle actor."""


def policy_of(cell: Cell, requested: float) -> StopPolicy:
    """Return the policy for a stop that was `requested` at that time. A shutdown may have begun since, or before."""
    group = cell.system.group
    began = cell.system.now() - group.closing_for() if group.stop_requested else requested
    return StopPolicy(began, cell.group.deadline.work)


@final
class ProgressMonitor:
    """The last progress of some actors, and of those that they wait for: their descendants and dependents."""

    __slots__ = ("_actors", "_roots", "progressed")

    def __init__(self, roots: Iterable[Cell], now: float) -> None:
        self._roots = roots
        self._actors: dict[Cell, Progress] | None = None
        self.progressed: float = now

    def poll(self, now: float) -> None:
        """Update `progressed`. The first call only records the state to compare with."""
        is_first = self._actors is None
        if self._actors is None:
            self._actors = {cell: Progress() for cell in self._roots}
        actors = self._actors
        todo = list(actors)
        for cell in todo:  # The list grows during the loop.
            # Only progress adds actors. A stuck one that keeps spawning children could otherwise advance forever.
            if actors[cell].advances(_phase(cell), _unfinished(cell)):
                if not is_first:
                    self.progressed = now
                dependents = () if cell.needs is None else cell.needs.awaited
                for other in (*cell.child_actors(), *dependents):
                    if other not in actors:
                        actors[other] = Progress()
                        todo.append(other)
            if cell.exit is not None:
                del actors[cell]

    def handler_starts(self, now: float) -> list[float]:
        """Return when each running handler or job of these actors began."""
        busy = [cell for cell in self._actors or () if cell.is_handling or cell.activities]
        return [now - cell.age for cell in busy if not cell.body.interrupt_on_stop]


def _phase(cell: Cell) -> Hashable:
    """Return a value that changes whenever the actor's stop reaches a new stage."""
    if cell.state in ("stopping", "ended"):
        return cell.state
    needs = cell.needs
    return cell.stop_requested, needs is not None and needs.is_postponed, needs is not None and needs.has_collected


def _unfinished(cell: Cell) -> int:
    """Return what is left of the current phase: children and tasks while it stops, and messages before that."""
    if cell.state == "stopping":
        return 0 if cell.child_group is None else cell.child_group.task_count
    queued = cell.mailbox.queued + (0 if cell.deferred is None else len(cell.deferred.stashed))
    is_handling = cell.current is not None and needs_processing(cell.current)
    return (queued if queued > MAX_SCANNED else cell.backlog()) + is_handling + cell.in_flight


def limit_start(cell: Cell) -> None:
    """Cancel the start of an actor that was asked to stop, if it has no messages and waits too long for a lock.

    A standby would wait for as long as the leader lives (`test_shutdown_cancels_a_first_start_that_waits_for_a_claim`).
    Any other slow start continues, with a warning.
    """
    system = cell.system
    requested, has_warned = system.now(), False

    def check() -> None:
        nonlocal has_warned
        if cell.state != "starting" or cell.ending == "kill":
            return
        now, policy = system.now(), policy_of(cell, requested)
        due = policy.next_poll(now)
        blocked_since = acquiring_since(cell.task)
        if blocked_since is not None and cell.scope is not None and not cell.backlog():
            due = policy.start_waits_until(blocked_since)
            if now >= due:
                cell.end("drain", after_dependents=True)  # A shutdown has not asked it yet.
                cell.signal = "leave"
                cell.scope.cancel()
                return
        elif not has_warned and now >= policy.start_waits_until(requested):
            has_warned = True
            text = "cannot stop yet, because it is still starting (queued messages: %d)"
            system.log_(cell, logging.WARNING, text, cell.backlog())
        system.timers.add(due, check)

    check()
