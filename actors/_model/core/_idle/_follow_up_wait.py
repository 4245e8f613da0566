"""The part of a wait for idleness in which only follow-ups are left; see `core._follow_ups`.

Design: The wait takes on a new follow-up only if one that it is waiting for may have caused it. Otherwise it would
never end beside a heartbeat whose recipient restarts a watchdog task each time. A message does not say what has caused
it, so the wait *sleeps* until one of its follow-ups sends something, and leaves out those that begin during the sleep.
"""

from math import inf
from typing import final

import trio

from actors._model.core._current import CANCELLABLE_TASK, CURRENT, follow_up_of
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._follow_ups import FollowUp
lazy from actors._model.core._system_core import SystemCore

from ._work import is_busy


@final
class FollowUpWait(trio.abc.Instrument):
    """The follow-ups that one `IdleWait` waits for. It is an instrument while it sleeps."""

    def __init__(self, system: SystemCore) -> None:
        self._system = system
        self._follow_ups = system.timers.follow_ups
        self._awaited: dict[FollowUp, None] = {}
        self._last_unrelated = 0
        """The serial number of the last follow-up that began in a sleep."""
        self._is_asleep = False
        self._scope = trio.CancelScope()
        self._stepping: FollowUp | None = None
        """The awaited follow-up whose task is running."""
        self._woken: set[Cell] = set()
        """The actors that other causes have woken during the sleep. A message to a busy one wakes no task."""
        self._queued = 0
        """The number of their messages before the step of `_stepping`."""

    def find(self) -> bool:
        """Return whether there are follow-ups to wait for. Call this when no actor is busy."""
        pending = [each for of_actor in self._follow_ups.by_actor.values() for each in of_actor]
        related = (each for each in pending if each in self._awaited or each.serial > self._last_unrelated)
        self._awaited = {each: None for each in related if each.counts}
        return bool(self._awaited)

    async def sleep(self) -> None:
        """Wait until the follow-ups of `find` have ended, or one of them may have given an actor work."""
        self._is_asleep, self._last_unrelated = True, self._follow_ups.serial
        self._follow_ups.observers.append(self._note_end)
        trio.lowlevel.add_instrument(self)
        try:
            while self._is_asleep and self._awaited:
                latest = next(reversed(self._awaited))
                if not latest.counts:
                    del self._awaited[latest]
                    continue
                with trio.move_on_at(inf if latest.is_retry else latest.until) as self._scope:
                    await trio.sleep_forever()
        finally:
            trio.lowlevel.remove_instrument(self)
            self._follow_ups.observers.remove(self._note_end)
            self._woken.clear()

    def _wake(self) -> None:
        self._is_asleep = False
        self._scope.cancel()

    def _note_end(self, follow_up: FollowUp) -> None:
        if follow_up.is_retry and follow_up in self._awaited:
            self._wake()
        elif follow_up is next(reversed(self._awaited), None):
            self._scope.cancel()

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        follow_up = follow_up_of(task.context.get(CANCELLABLE_TASK))
        self._stepping = follow_up if follow_up in self._awaited else None
        if self._stepping is not None:
            self._woken = set(filter(is_busy, self._woken))
            self._queued = self._count_queued()

    def task_scheduled(self, task: trio.lowlevel.Task) -> None:
        if not self._is_asleep or (cell := task.context.get(CURRENT)) is None:
            return
        if self._stepping is None:
            self._woken.add(cell)
        elif follow_up_of(task.context.get(CANCELLABLE_TASK)) is not self._stepping:
            self._wake()

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        stepped, self._stepping = self._stepping, None
        if not self._is_asleep:
            return
        if self._system.is_shutting_down_ or (stepped is not None and self._has_sent()):
            self._wake()
        else:
            self._last_unrelated = self._follow_ups.serial

    def _has_sent(self) -> bool:
        """Return whether a step that has woken no actor has sent to a busy one, or has run a handler inline."""
        return self._count_queued() > self._queued or self._follow_ups.serial > self._last_unrelated

    def _count_queued(self) -> int:
        return sum(1 for cell in self._woken for _ in cell.undelivered())
