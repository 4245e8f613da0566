"""Which task runs next in an explored schedule, as a plain object that knows nothing of Trio.

Each time that a task becomes ready is a *turn* of that task, counted from 1. Every task has a rank: of those that are
ready the one with the highest rank runs, and of equals the one that has waited longest. All begin with rank 0, and a
schedule is a list of moves, each of which gives a task another rank from one of its turns on. Without moves it is first
come, first served.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, NamedTuple, Protocol, TypeAlias, final

if TYPE_CHECKING:
    from collections.abc import Iterable

Move: TypeAlias = tuple[str, int, int]
"""A task, one of its turns, and its rank from then on."""


class ScheduleStrategy(Protocol):
    """What makes a schedule: it is asked for a rank at every turn of every task."""

    def rank(self, task: str, turn: int) -> int | None:
        """The rank of the task from this turn on; None leaves it as it is."""
        ...


@final
class Planned:
    """The schedule that a list of moves stands for."""

    def __init__(self, moves: Iterable[Move]) -> None:
        self._ranks = {(task, turn): rank for task, turn, rank in moves}

    def rank(self, task: str, turn: int) -> int | None:
        """See `ScheduleStrategy`."""
        return self._ranks.pop((task, turn), None)

    @property
    def missed(self) -> tuple[tuple[str, int], ...]:
        """Tasks and turns of theirs that have not come."""
        return tuple(self._ranks)


class Step(NamedTuple):
    """One turn of a task that has run."""

    task: str
    turn: int
    ready: int
    """How many steps had been made when it became ready."""
    by: str | None
    """Who ran when it became ready; None if that was the clock."""


class _Ready(NamedTuple):
    """Sorts as the tasks are to run."""

    below: int
    """The rank, negated."""
    number: int
    """Of all turns, in the order in which they came."""
    step: Step


@final
class RunQueue:
    """The ready list of one run: is told what has become ready, and says what runs next.

    While a task waits, no other has more than `patience` turns: so nobody waits for ever, whatever the ranks.
    """

    def __init__(self, strategy: ScheduleStrategy, patience: int) -> None:
        self.steps: list[Step] = []
        """What has run, in order."""
        self.moves: list[Move] = []
        """What the strategy has changed."""
        self.is_open: bool = False
        """Whether the strategy is asked. What a run begins and ends with is the same in all."""
        self._strategy = strategy
        self._patience = patience
        self._ready: dict[str, _Ready] = {}
        self._ranks: dict[str, int] = {}
        self._turns: dict[str, int] = {}
        self._runs: dict[str, deque[int]] = {}
        self._woken = 0

    def wake(self, task: str, by: str | None) -> int:
        """The task has become ready, while `by` ran. Returns which turn of its that will be."""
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
        """Take out the task that runs now. At least one must be ready."""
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
        """Whether the task has had all its turns since another began to wait. The one that waits longest has not."""
        runs = self._runs.get(entry.step.task)
        if runs is None or len(runs) < self._patience:
            return False
        return runs[0] >= min(other.step.ready for other in self._ready.values())
