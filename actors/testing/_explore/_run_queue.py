"""A sans-I/O priority scheduler for explored runs.

A task gets a *turn*, counted from 1, each time it becomes runnable. The runnable task with the highest *rank* runs
next, in FIFO order among equals. All ranks start at 0. A schedule is a list of *moves*, each of which changes a task's
rank from a given turn onward. The empty schedule is FIFO.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, NamedTuple, Protocol, TypeAlias, final

if TYPE_CHECKING:
    from collections.abc import Iterable

Move: TypeAlias = tuple[str, int, int]
"""A tuple of task name, turn number and new rank."""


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
