"""Name the actors that never become ready. Their spawners, and all later siblings, would wait in silence.

Design: One timer serves all starts, because a timer for each would add several percent to the cost of a spawn. For the
same reason it keeps running after the last start, except in a test. There its wake-up would change the order of tasks
that a seed gives, and a virtual clock would jump to it.
"""

import logging
from collections.abc import Callable
from math import inf
from typing import Final, final

from trio.lowlevel import current_clock

from lifecycle._util._acquisitions import acquiring_since
from lifecycle._util._tracebacks import application_frame

from ._body import is_proxy
lazy from ._cell import Cell
lazy from ._system_core import SystemCore
lazy from ._timer_queue import TimerEntry

SLOW_START: Final = 30.0
"""Seconds after which a start is logged."""


@final
class SlowStarts:
    """The starts and restarts of one system that are in progress."""

    __slots__ = ("_due", "_is_test", "_system", "_timer")

    def __init__(self, system: SystemCore) -> None:
        self._system = system
        self._is_test = system.slice.seconds == inf or hasattr(current_clock(), "autojump_threshold")
        self._timer: TimerEntry[Callable[[], None]] | None = None
        self._due: dict[Cell, float] = {}
        """When to log each start."""

    def add(self, cell: Cell) -> None:
        """Record that the actor begins to start."""
        self._due[cell] = due = self._system.clock_() + SLOW_START
        if self._timer is None:
            self._timer = self._system.timers.add(due, self._check)

    def remove(self, cell: Cell) -> None:
        """Record that the actor is ready or stops."""
        self._due.pop(cell, None)
        if self._is_test and self._timer is not None and not self._due:
            self._system.timers.withdraw(self._timer)
            self._timer = None

    def _check(self) -> None:
        now = self._system.now()
        for cell in [cell for cell, due in self._due.items() if due <= now]:
            del self._due[cell]
            if cell.state != "starting" or cell.stop_requested:  # A stop has its own warning.
                continue
            if _waits_for_another(cell):
                self._due[cell] = now + SLOW_START
            else:
                self._warn(cell)
        self._timer = None
        if self._due:
            self._timer = self._system.timers.add(max(now + 1, min(self._due.values())), self._check)

    def _warn(self, cell: Cell) -> None:
        found = None if cell.task is None else application_frame(list(cell.task.iter_await_frames()))
        place = "" if found is None else f" It is waiting at {found[0].f_code.co_filename}:{found[1]}."
        if cell.reads_own_inbox:
            remedy = "Read the inbox or call inbox.ready() before a long-lived loop."
        else:
            remedy = "started() must return, so run a long-lived loop with context.start_soon()."
        text = "is not ready after %g s, so it handles no messages, and its spawner or supervisor waits.%s %s"
        self._system.log_(cell, logging.WARNING, text, SLOW_START, place, remedy)


def _waits_for_another(cell: Cell) -> bool:
    """Return whether the start waits for a child, a node, a store or a claim, as a standby does for days."""
    if is_proxy(cell.body.factory) or cell.as_supervisor is not None:
        return True
    if cell.target is not None and cell.target.is_internal_:
        return True
    if any(child.state == "starting" for child in cell.child_actors()):
        return True
    # `context.enter` marks its caller as acquiring for any manager. The manager's own task shows whether it is a claim.
    entering = [] if cell.resources is None else [task for task, one in cell.resources.by_task.items() if one.waiter]
    tasks = entering or ([] if cell.task is None else [cell.task])
    return any(acquiring_since(task) is not None for task in tasks)
