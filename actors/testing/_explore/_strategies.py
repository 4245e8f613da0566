"""The schedules that an explorer tries, by turns. None of two finds most of what the other does."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING, final

from ._run_queue import Planned

if TYPE_CHECKING:
    from collections.abc import Mapping

    from ._run_queue import ScheduleStrategy

RANKS = 1 << 20
MAX_CHANGES = 3


@final
class Shuffled:
    """Every turn of every task has a rank of its own: partial order sampling (Yuan et al. 2018), without its second
    draw for turns that race. Finds bugs between two tasks that do little, among many that do much."""

    def __init__(self, seed: Random) -> None:
        self._random = seed

    def rank(self, task: str, turn: int) -> int | None:
        """See `ScheduleStrategy`."""
        return -self._random.randrange(1, RANKS)


@final
class Priorities:
    """Every task keeps a rank of its own, but for a few changes, at each of which the task falls below all others:
    probabilistic concurrency testing (Burckhardt et al. 2010). Finds what takes one that is slow for long.

    `turns` is how many turns each task had in another run. Where a change comes is drawn by task first, and then by
    turn, so that the many turns of a busy task do not draw all of them.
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
    """What makes the schedule with this number. Number 0 is first come, first served."""
    random = Random(f"schedule {seed}")
    if number == 0:
        return Planned(())
    if number % 2:
        return Shuffled(random)
    return Priorities(random, number // 2 % (MAX_CHANGES + 1), turns)
