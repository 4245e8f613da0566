"""The virtual clock, with timers that are cheaper than cancel scopes for the many packets of a run."""

from __future__ import annotations

from heapq import heappop, heappush
from itertools import count
from math import inf
from typing import TYPE_CHECKING, Any, final

import trio

from lifecycle._util._environment import simulated_environment

if TYPE_CHECKING:
    from collections.abc import Callable


@final
class VirtualClock(trio.abc.Clock):
    """A clock that only the `Scheduler` advances."""

    def __init__(self) -> None:
        self.now: float = 0.0
        self.runner: Any = None
        """Trio's private run state, set by the scheduler."""
        self.ahead: dict[object, float] = {}
        """The later time that a process has reached by blocking. See `Process.sleep`."""
        self._timers: list[tuple[float, int, Callable[[], object]]] = []
        self._order = count()

    def start_clock(self) -> None:
        pass

    def current_time(self) -> float:
        return max(self.now, self.ahead.get(simulated_environment(), 0.0)) if self.ahead else self.now

    def deadline_to_sleep_time(self, deadline: float) -> float:
        # Trio completes `wait_all_tasks_blocked` only if it would otherwise sleep.
        return inf if self.runner.waiting_for_idle and deadline > self.now else 0.0

    def call_at(self, time: float, callback: Callable[[], object]) -> None:
        """Run `callback` at `time`, outside any task."""
        heappush(self._timers, (time, next(self._order), callback))

    async def sleep(self, seconds: float) -> None:
        done = trio.Event()
        self.call_at(self.now + seconds, done.set)
        await done.wait()

    def advance_to(self, time: float) -> None:
        """Move forward to `time`, and fire the timers and cancel scopes that are due."""
        self.now = now = max(self.now, time)
        while self._timers and self._timers[0][0] <= now:
            heappop(self._timers)[2]()
        self.runner.deadlines.expire(now)

    def skip_idle_time(self) -> None:
        """Advance until Trio has something to run, or no timer is left."""
        runner = self.runner
        while not (runner.runq or runner.waiting_for_idle or runner.entry_queue.size()):
            time = min(runner.deadlines.next_deadline(), self._timers[0][0] if self._timers else inf)
            if time == inf:
                return
            self.advance_to(time)
