"""Log that an actor is running again after a crash.

Design: A restart alone proves little. An actor whose background task needs a store is ready at once, and crashes again
when that task's call times out. So the line waits until the actor has run for `STABLE_AFTER` seconds and, in a crash
loop, clearly longer than the last incarnation. It comes at once in two cases: the start itself had failed, or a single
message caused the crash.

Rejected: A timer in a seeded test. Its wake-up would change the order of tasks that a recorded seed gives. There, the
line waits for the next step of any task of the same process.
"""

import logging
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final, final

import trio

from lifecycle._util._environment import ENVIRONMENT, seeded_process, simulated_environment

lazy from ._cell import Cell

STABLE_AFTER: Final = 10.0
"""Seconds. It is twice the default timeout of a store call."""

SLOWEST_CRASH_LOOP: Final = 150.0
"""Seconds of uptime after which a crash is unrelated to the previous one. Linux gives up a connect after 127 s."""


@final
class RestartLog:
    """The crashes of one actor since it was last logged as running."""

    __slots__ = ("_cancel_wait", "_crashes", "_first_at", "_last_uptime", "_must_wait", "_ready_at")

    def __init__(self) -> None:
        self._crashes = 0
        self._first_at = self._ready_at = -inf
        self._last_uptime = 0.0
        """In a crash loop, how long the previous incarnation ran."""
        self._must_wait = False
        self._cancel_wait: Callable[[], object] | None = None

    def crashed(self, cell: Cell, *, in_handler: bool) -> None:
        """Record that an incarnation has failed."""
        self._end_wait()
        now = cell.system.clock_()
        is_loop = now - self._ready_at < SLOWEST_CRASH_LOOP
        self._last_uptime = now - self._ready_at if is_loop else 0.0
        is_single_message = in_handler and not (is_loop or self._crashes)
        self._must_wait = cell.has_instance and not is_single_message
        if not self._crashes:
            self._first_at = now
        self._crashes += 1

    def ready(self, cell: Cell) -> None:
        """Record that the actor has restarted or resumed."""
        if not self._crashes:
            return
        self._end_wait()
        self._ready_at = cell.system.clock_()
        due = self._ready_at + max(STABLE_AFTER, 1.5 * self._last_uptime)
        check = partial(self.log_if_running, cell)
        if not self._must_wait:
            self._log(cell)
        elif seeded_process() is None:
            self._cancel_wait = partial(cell.system.timers.withdraw, cell.system.timers.add(due, check))
        else:
            trio.lowlevel.add_instrument(timer := _PassiveTimer(due, check))
            self._cancel_wait = partial(trio.lowlevel.remove_instrument, timer)

    def log_if_running(self, cell: Cell) -> None:
        """End the wait for another crash, because its time is up or the actor stops."""
        if self._cancel_wait is not None:
            self._end_wait()
            has_outlasted_previous = cell.system.clock_() - self._ready_at > self._last_uptime
            if has_outlasted_previous and cell.state == "running" and not cell.failures:
                self._log(cell)

    def _end_wait(self) -> None:
        if self._cancel_wait is not None:
            self._cancel_wait()
            self._cancel_wait = None

    def _log(self, cell: Cell) -> None:
        crashes = "its crash" if self._crashes == 1 else f"the first of {self._crashes} crashes"
        uptime = cell.system.clock_() - self._ready_at
        since = f" (restarted {uptime:.1f} s ago)" if self._must_wait else ""
        text = "is running again, %.1f s after %s%s"
        cell.system.log_(cell, logging.INFO, text, self._ready_at - self._first_at, crashes, since)
        self._crashes = 0


@final
class _PassiveTimer(trio.abc.Instrument):
    """Calls `call` before each step that a task of this process takes from the time `due`. It wakes no task."""

    def __init__(self, due: float, call: Callable[[], None]) -> None:
        self._due = due
        self._call = call
        self._environment = simulated_environment()

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        if trio.current_time() >= self._due and task.context.get(ENVIRONMENT) is self._environment:
            task.context.run(self._call)
