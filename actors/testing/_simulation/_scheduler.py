"""The virtual clock and the seeded scheduler of a simulation.

All hosts run in one `trio.run`. In each iteration of its loop, Trio passes the batch of runnable tasks to a private
random generator to be shuffled. `Scheduler` takes the place of that generator and edits the batch in place.

Invariants:
    - A batch is sorted by task creation and then shuffled from the seed, so its order is reproducible. `digest` covers
      every step, so two runs of one seed reveal a nondeterministic test.
    - No task of a suspended process runs, even if it is already in the current batch.
    - A process runs again only when it is neither down, paused nor blocked, or when `close` begins the teardown.
    - The clock jumps only when no task is runnable. Otherwise it gains a microsecond every 100 batches.

Design: A crash, a pause and a blocking call are one mechanism: the scheduler sets the tasks of the process aside as
they become runnable. Trio still expires their deadlines, so a process that resumes finds its timeouts overdue, as
after SIGSTOP. The tasks of a crashed process unwind only at teardown, because Trio cannot exit while they exist.

An empty batch means that all tasks wait. The scheduler then advances the clock to the next timer or deadline and runs
the woken tasks in the same iteration. The clock has its own timer heap, which is cheaper than a cancel scope for each
of the many packets of a run. The price of this design is a dependency on Trio's private run state.

Rejected:
    - Crashing a process by cancellation. Its `finally` blocks would release leases and flush files, which hides the
      bugs that a real crash exposes.
    - One thread or OS process per host. The operating system would choose the interleaving, so no seed could replay it.
    - Trio's `MockClock`. It has one time for all tasks, but a process that makes a blocking call must be ahead of the
      others until they catch up.
"""

import gc
import hashlib
import random
import struct
from collections.abc import Callable, MutableSequence
from heapq import heappop, heappush
from itertools import count
from math import inf
from operator import attrgetter
from typing import Any, Final, Literal, final, get_args

import trio

from actors.testing._scheduler import COLLECT_EVERY
from lifecycle._util._environment import ENVIRONMENT, Environment, simulated_environment
from lifecycle._util._trio_internals import require_internals

Reason = Literal["down", "paused", "blocked"]

MAX_BUSY_BATCHES: Final = 200_000
"""Batches without idle time after which a run counts as a livelock."""

_STEP: Final = struct.Struct("<dq")
_creation_order: Final = attrgetter("_counter")
_INTERNALS: Final = (
    "trio._core._run.Task._counter",
    "trio._core._run.Task._runner",
    "trio._core._run.Runner.deadlines",
    "trio._core._run.Runner.entry_queue",
    "trio._core._run.Runner.runq",
    "trio._core._run.Runner.waiting_for_idle",
    "trio._core._run.Deadlines.expire",
    "trio._core._run.Deadlines.next_deadline",
    "trio._core._run.EntryQueue.size",
)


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


@final
class Scheduler(random.Random):
    """A replacement for the generator with which Trio shuffles each batch of tasks. See `seeded_scheduler`."""

    def __init__(self, seed: int) -> None:
        require_internals("Simulation", *_INTERNALS)
        super().__init__(seed)
        self.clock: VirtualClock = VirtualClock()
        self.on_livelock: Callable[[], object] = lambda: None
        self.digest: Any = hashlib.sha256()
        """A hash of the time and order of every task step."""
        self.batches: int = 0
        self._suspended: dict[Environment, list[Any]] = {}
        self._reasons: set[tuple[Environment, Reason]] = set()
        self._first_task = 0
        self._busy_batches = 0
        self._batch: MutableSequence[Any] = []
        self._closed = False

    def shuffle(self, x: MutableSequence[Any]) -> None:
        """Turn Trio's batch `x` into the tasks to run next. If it is empty, first advance to the next event."""
        clock = self.clock
        if clock.runner is None:
            clock.runner, self._first_task = x[0]._runner, x[0]._counter
        if not x:
            before = clock.now
            clock.skip_idle_time()
            if clock.now > before:
                self._busy_batches = 0
            x.extend(sorted(clock.runner.runq, key=_creation_order))
            clock.runner.runq.clear()
        self._batch = x  # Trio pops tasks from this list, so `suspend` can still remove those that have not run.
        if self._suspended:
            self._hold_suspended()
        if not x:
            return
        if len(x) > 1:
            super().shuffle(x)
        for task in x:
            # Trio's task counter continues across runs, so only the offset is reproducible.
            self.digest.update(_STEP.pack(clock.now, task._counter - self._first_task))
        self._busy_batches += 1
        if self._busy_batches % 100 == 0:
            # Real time passes while code runs. Without this, waiting out a rounding error would spin forever.
            clock.advance_to(clock.now + 1e-6)
            if self._busy_batches == MAX_BUSY_BATCHES:
                self.on_livelock()
        self.batches += 1
        if self.batches % COLLECT_EVERY == 0:
            gc.collect()

    def suspend(self, process: Environment, reason: Reason) -> None:
        """Stop running the tasks of `process`, including those that remain in the current batch."""
        if not self._closed:
            self._reasons.add((process, reason))
            self._suspended.setdefault(process, [])
            self._hold_suspended()

    def is_suspended(self, process: Environment) -> bool:
        return process in self._suspended

    def resume(self, process: Environment, reason: Reason) -> None:
        """Run the tasks of `process` again, unless it is also suspended for another reason."""
        self._reasons.discard((process, reason))
        if not any((process, each) in self._reasons for each in get_args(Reason)):
            self._release(process)

    def close(self) -> None:
        """Resume all processes permanently, so that their tasks can exit."""
        self._closed = True
        self.clock.ahead.clear()
        for process in list(self._suspended):
            self._release(process)

    def _release(self, process: Environment) -> None:
        for task in self._suspended.pop(process, ()):
            task._runner.runq.append(task)

    def _hold_suspended(self) -> None:
        runnable: list[Any] = []
        for task in self._batch:
            self._suspended.get(task.context.get(ENVIRONMENT), runnable).append(task)
        self._batch[:] = runnable
