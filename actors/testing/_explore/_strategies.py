"""Random scheduling strategies. The explorer alternates between them, because they find different bugs."""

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
