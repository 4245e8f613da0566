"""A sans-I/O priority scheduler for explored runs, and the strategies that set its priorities.

A *step* of a task lasts from waking up to waiting again. Each task's steps are numbered from 1. The runnable task with
the highest *rank* runs next, in FIFO order among equals. All ranks start at 0. A schedule is a list of *moves*, each of
which changes a task's rank from a given step onward. The empty schedule is FIFO.

The explorer alternates between the random strategies, because they find different bugs.
"""

from collections import deque
from collections.abc import Iterable, Mapping
from random import Random
from typing import NamedTuple, Protocol, final

type Move = tuple[str, int, int]
"""A tuple of task name, step number and new rank."""

RANKS = 1 << 20
MAX_CHANGES = 3


class ScheduleStrategy(Protocol):
    """A source of ranks, consulted at every step of every task."""

    def rank(self, task: str, step: int) -> int | None:
        """Return the task's new rank, or None to keep the current one."""
        ...


@final
class Planned:
    """A strategy that replays a list of moves."""

    def __init__(self, moves: Iterable[Move]) -> None:
        self._ranks = {(task, step): rank for task, step, rank in moves}

    def rank(self, task: str, step: int) -> int | None:
        """See `ScheduleStrategy`."""
        return self._ranks.pop((task, step), None)

    @property
    def missed(self) -> tuple[tuple[str, int], ...]:
        """The planned `(task, step)` pairs that have not been reached."""
        return tuple(self._ranks)


class Step(NamedTuple):
    """One executed step of a task."""

    task: str
    number: int
    """The position among the steps of this task, counted from 1."""
    ready: int
    """The number of steps executed before the task became runnable."""


class _Ready(NamedTuple):
    """A runnable task. Entries sort in execution order."""

    below: int
    """The rank, negated."""
    order: int
    """The wakeup sequence number, which breaks ties."""
    step: Step


@final
class RunQueue:
    """The queue of runnable tasks for one run.

    To prevent starvation, no task gets more than `patience` steps while another is waiting, regardless of rank.
    """

    def __init__(self, strategy: ScheduleStrategy, patience: int) -> None:
        self.steps: list[Step] = []
        """The executed steps, in order."""
        self.moves: list[Move] = []
        """The rank changes that the strategy made."""
        self.is_open: bool = False
        """Whether the strategy is consulted. False during setup and teardown, which are not explored."""
        self._strategy = strategy
        self._patience = patience
        self._ready: dict[str, _Ready] = {}
        self._ranks: dict[str, int] = {}
        self._step_counts: dict[str, int] = {}
        self._runs: dict[str, deque[int]] = {}
        self._woken = 0

    def wake(self, task: str) -> int:
        """Record that `task` is runnable, and return its step number."""
        step = self._step_counts[task] = self._step_counts.get(task, 0) + 1
        rank = known = self._ranks.get(task, 0)
        if self.is_open:
            wanted = self._strategy.rank(task, step)
            if wanted is not None and wanted != known:
                self._ranks[task] = rank = wanted
                self.moves.append((task, step, rank))
        self._woken += 1
        self._ready[task] = _Ready(-rank, self._woken, Step(task, step, len(self.steps)))
        return step

    def next(self) -> str:
        """Remove and return the next task to run. The queue must not be empty."""
        ready = self._ready
        first = min(ready.values())
        if len(ready) > 1 and self._exceeds_patience(first):
            first = min(entry for entry in ready.values() if not self._exceeds_patience(entry))
        task = first.step.task
        del ready[task]
        self._runs.setdefault(task, deque(maxlen=self._patience)).append(len(self.steps))
        self.steps.append(first.step)
        return task

    def _exceeds_patience(self, entry: _Ready) -> bool:
        """Return whether the task has had `patience` steps while another waited. Never true for the oldest waiter."""
        runs = self._runs.get(entry.step.task)
        if runs is None or len(runs) < self._patience:
            return False
        return runs[0] >= min(other.step.ready for other in self._ready.values())


@final
class Shuffled:
    """A strategy that gives every step a random rank.

    This is partial order sampling (Yuan et al. 2018) without the second draw for racing steps. It finds races between
    two mostly idle tasks among many busy ones.
    """

    def __init__(self, seed: Random) -> None:
        self._random = seed

    def rank(self, task: str, step: int) -> int | None:
        """See `ScheduleStrategy`."""
        return -self._random.randrange(1, RANKS)


@final
class Priorities:
    """A strategy that gives every task a random rank, and demotes a task below all others at a few random steps.

    This is probabilistic concurrency testing (Burckhardt et al. 2010). It finds bugs that need one task to stall for a
    long time. `step_counts` comes from an earlier run. Change points are drawn by task first and then by step,
    so that a busy task does not get all of them.
    """

    def __init__(self, seed: Random, changes: int, step_counts: Mapping[str, int]) -> None:
        self._random = seed
        tasks = list(step_counts)
        drawn = [seed.choice(tasks) for _ in range(changes)] if tasks else []
        self._changes = {(task, seed.randrange(step_counts[task])) for task in drawn}
        self._step_counts: dict[str, int] = {}
        self._lowest = -RANKS

    def rank(self, task: str, step: int) -> int | None:
        """See `ScheduleStrategy`."""
        number = self._step_counts.get(task, 0)
        self._step_counts[task] = number + 1
        if (task, number) in self._changes:
            self._lowest -= 1
            return self._lowest
        return -self._random.randrange(1, RANKS) if number == 0 else None


def strategy_for(number: int, seed: int, step_counts: Mapping[str, int]) -> ScheduleStrategy:
    """Return the strategy for schedule `number`. Schedule 0 is FIFO."""
    random = Random(f"schedule {seed}")
    if number == 0:
        return Planned(())
    if number % 2:
        return Shuffled(random)
    return Priorities(random, number // 2 % (MAX_CHANGES + 1), step_counts)
