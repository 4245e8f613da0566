"""Limit the time for which an actor can outlast its client's stream. Such an actor is an *orphan*.

An orphan was asked to stop, but its handler may wait for a reply that never comes, or ignore `context.stopping`.

Invariants:

- An orphan counts toward `max_connections` for one `idle_timeout` at most. It must count at first, or clients that
  connect and reset could start any number of handlers.
- It is killed one `idle_timeout` after that, but never while that could cancel the running handler of another actor.
  A stream is exempt, because it may be endless, and its handler must expect its consumer to leave.
"""

from collections.abc import Callable
from math import inf
from typing import final

lazy from actors._model.core._cell import Cell
lazy from actors._model.core._reply import Ask
lazy from actors._model.core._timer_queue import TimerEntry

from ._timeouts import RECHECK_DELAY


@final
class Orphan:
    """Calls `on_overdue` after `timeout` seconds, or at once if it `is_overdue`. Kills `actor` `timeout` later."""

    def __init__(self, actor: Cell, timeout: float, on_overdue: Callable[[], None], *, is_overdue: bool) -> None:
        self._actor = actor
        self._timeout = timeout
        self._on_overdue = on_overdue
        self._timer: TimerEntry[Callable[[], None]] | None = None
        if is_overdue:
            self._expire()
        elif timeout < inf:
            self._timer = actor.system.timers.call_after(timeout, self._expire)

    def cancel(self) -> None:
        """Remove the timer, because the actor has ended."""
        if self._timer is not None:
            self._actor.system.timers.cancel(self._timer)
            self._timer = None

    def _expire(self) -> None:
        self._on_overdue()
        self._timer = self._actor.system.timers.call_after(self._timeout, self._kill)

    def _kill(self) -> None:
        self._timer = None
        actors = self._actor.subtree()
        calls = [call for actor in actors if actor.calls is not None for call in actor.calls.running]
        waits = [*(actor.waits for actor in actors), *(call.waits for call in calls)]
        asks = [ask for each in waits if each is not None for ask in each.asks if not ask.takes_items]
        if any(_may_be_running(ask) for ask in asks if ask.cell not in actors):
            self._timer = self._actor.system.timers.call_after(RECHECK_DELAY, self._kill)
        else:
            self._actor.end("kill", explicit=False)


def _may_be_running(ask: Ask) -> bool:
    """Return whether a handler may be running for `ask`. That cannot be ruled out in another process."""
    target = ask.cell
    is_current = target.current is not None and target.current[2] is ask
    is_call = target.calls is not None and ask in target.calls.by_ask
    is_forwarded = target.deferred is not None and ask in target.deferred.forwarded
    return is_current or is_call or is_forwarded or target.local_actor is not target
