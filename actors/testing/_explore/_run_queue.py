"""A sans-I/O priority scheduler for explored runs, and the strategies that set its priorities.

A task gets a *turn*, counted from 1, each time it becomes runnable. The runnable task with the highest *rank* runs
next, in FIFO order among equals. All ranks start at 0. A schedule is a list of *moves*, each of which changes a task's
rank from a given turn onward. The empty schedule is FIFO.

The explorer alternates between the random strategies, because they find different bugs.
"""

from __future__ import annotations

from collections import deque
from random import Random
from typing import TYPE_CHECKING, NamedTuple, Protocol, TypeAlias, final

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

Move: TypeAlias = tuple[str, int, int]
"""A tuple of task name, turn number and new rank."""

RANKS = 1 << 20
MAX_CHANGES = 3


class ScheduleStrategy(Protocol):
    """A source of ranks, consulted at every turn of every task."""

    def rank(self, task: str, turn: int) -> int | None:
        """Return the task's new rank, or None to keep the current one."""
        ...


@final
class Planned:
    """A strategy that replays a list of moves."""

    def __init__(self, moves: Iterable[Move]) -> None:
        self._ranks = {(task, turn): rank for task, turn, rank in moves}

    def rank(self, task: str, turn: int) -> int | None:
        """See `ScheduleStrategy`."""
        return self._ranks.pop((task, turn), None)

    @property
    def missed(self) -> tuple[tuple[str, int], ...]:
        """The planned `(task, turn)` pairs that have not been reached."""
        return tuple(self._ranks)


class Step(NamedTuple):
    """One executed turn of a task."""

    task: str
    turn: int
    ready: int
    """The number of steps executed before the task became runnable."""
    by: str | None
    """The task that woke it, or None for the clock."""


class _Ready(NamedTuple):
    """A runnable task. Entries sort in execution order."""

    below: int
    """The rank, negated."""
    number: int
    """The wakeup sequence number, which breaks ties."""
    step: Step


@final
class RunQueue:
    """The queue of runnable tasks for one run.

    To prevent starvation, no task gets more than `patience` turns while another is waiting, regardless of rank.
    """

    def __init__(self, strategy: ScheduleStrategy, patience: int) -> None:
        self.steps: list[Step] = []
        """The executed turns, in order."""
        self.moves: list[Move] = []
        """The rank changes that the strategy made."""
        self.is_open: bool = False
        """Whether the strategy is consulted. False during setup and teardown, which are not explored."""
        self._strategy = strategy
        self._patience = patience
        self._ready: dict[str, _Ready] = {}
        self._ranks: dict[str, int] = {}
        self._turns: dict[str, int] = {}
        self._runs: dict[str, deque[int]] = {}
        self._woken = 0

    def wake(self, task: str, by: str | None) -> int:
        """Record that `by` made `task` runnable, and return the task's turn number."""
        turn = self._turns[task] = self._turns.get(task, 0) + 1
        rank = known = self._ranks.get(task, 0)
        if self.is_open:
            wanted = self._strategy.rank(task, turn)
            if wanted is not None and wanted != known:
                self._ranks[task] = rank = wanted
                self.moves.append((task, turn, rank))
        self._woken += 1
        self._ready[task] = _Ready(-rank, self._woken, Step(task, turn, len(self.steps), by))
        return turn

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
        """Return whether the task has had `patience` turns while another waited. Never true for the oldest waiter."""
        runs = self._runs.get(entry.step.task)
        if runs is None or len(runs) < self._patience:
            return False
        return runs[0] >= min(other.step.ready for other in self._ready.values())


@final
class Shuffled:
    """A strategy that gives every turn a random rank.

    This is partial order sampling (Yuan et al. 2018) without the second draw for racing turns. It finds races between
    two mostly idle tasks among many busy ones.
    """

    def __init__(self, seed: Random) -> None:
        self._random = seed

    def rank(self, task: str, turn: int) -> int | None:
        """See `ScheduleStrategy`."""
        return -self._random.randrange(1, RANKS)


@final
class Priorities:
    """A strategy that gives every task a random rank, and demotes a task below all others at a few random turns.

    This is probabilistic concurrency testing (Burckhardt et al. 2010). It finds bugs that need one task to stall for a
    long time. `turns` has each task's turn count from an earlier run. Change points are drawn by task first and then by
    turn, so that a busy task does not get all of them.
    """

    def __init__(self, seed: Random, changes: int, turns: Mapping[str, int]) -> None:
        self._random = seed
        tasks = list(turns)
        drawn = [seed.choice(tasks) for _ in range(changes)] if tasks else []
        self._changes = {(task, seed.randrange(turns[task])) for task in drawn}
        self._turns: dict[str, int] = {}
        self._lowest = -RANKS

    def rank(self, task: str, turn: int) -> int | None:
        """See `ScheduleStrategy`."""
        number = self._turns.get(task, 0)
        self._turns[task] = number + 1
        if (task, number) in self._changes:
            self._lowest -= 1
            return self._lowest
        return -self._random.randrange(1, RANKS) if number == 0 else None


def strategy_for(number: int, seed: int, turns: Mapping[str, int]) -> ScheduleStrategy:
    """Return the strategy for schedule `number`. Schedule 0 is FIFO."""
    random = Random(f"schedule {seed}")
    if number == 0:
        return Planned(())
    if number % 2:
        return Shuffled(random)
    return Priorities(random, number // 2 % (MAX_CHANGES + 1), turns)
