"""A seeded scheduler that advances virtual time and skips the tasks of crashed, paused and blocked processes."""

from __future__ import annotations

import gc
import hashlib
import random
import struct
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final, Literal, TypeAlias, final, get_args

from lifecycle._util._environment import ENVIRONMENT

from ._clock import VirtualClock

if TYPE_CHECKING:
    from collections.abc import Callable, MutableSequence

    from lifecycle._util._environment import Environment

Reason: TypeAlias = Literal["down", "paused", "blocked"]

MAX_BUSY_BATCHES: Final = 200_000
"""Batches without idle time after which a run counts as a livelock."""

COLLECT_EVERY: Final = 100_000
"""Batches between garbage collections. Automatic collection is off, because finalizers would run at varying times."""

_STEP: Final = struct.Struct("<dq")
_creation_order: Final = attrgetter("_counter")


@final
class Scheduler(random.Random):
    """A replacement for the generator with which Trio shuffles each batch of runnable tasks. See `ready_list`."""

    def __init__(self, seed: int) -> None:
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
        self._batch = x
        if self._suspended:
            self._hold_suspended()
        if not x:
            return
        if len(x) > 1:
            super().shuffle(x)
        for task in x:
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
