"""Shrink a failing schedule to the moves that cause the failure."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from ._run_queue import Planned

if TYPE_CHECKING:
    from collections.abc import Iterator

    from ._run_queue import Move, Step
    from ._schedule_run import ScheduleRun, ScheduleRunner

MAX_STEPS = 100_000
"""The total step budget for shrinking one failure."""


@final
class Shrinker:
    """A minimizer that removes moves, then delays the remaining ones, while the test fails the same way."""

    def __init__(self, runner: ScheduleRunner, found: ScheduleRun, seed: int, inline: bool) -> None:
        self.best = found
        self.runs = 0
        self._runner = runner
        self._seed = seed
        self._inline = inline
        self._left = MAX_STEPS

    def shrink(self) -> ScheduleRun:
        """Return the smallest failing run found."""
        if len(self.best.moves) > 1:
            self._hold_one()
        size = len(self.best.moves)
        while size:
            if not self._remove_moves(size) or size > 1:
                size //= 2
        for number in range(len(self.best.moves)):
            self._delay(number)
        self._try(_normalize_ranks(self.best.moves))
        return self.best

    def _hold_one(self) -> None:
        """Try delaying a single task once, latest turn first. That reproduces most failures."""
        plain = self._runner.run(Planned(()), self._seed, self._inline)
        for step in _contested(plain.steps):
            if self._left < MAX_STEPS // 2 or self._try(((step.task, step.turn, -1),)):
                return

    def _remove_moves(self, size: int) -> bool:
        """Try removing each chunk of `size` moves. Return whether any was removed."""
        start = 0
        before = len(self.best.moves)
        while start < len(self.best.moves):
            moves = self.best.moves
            if not self._try(moves[:start] + moves[start + size :]):
                start += size
        return len(self.best.moves) < before

    def _delay(self, number: int) -> None:
        """Shift a move to the latest turn that still fails, so that it points at the race."""
        while number < len(self.best.moves):
            moves = self.best.moves
            task, turn, rank = moves[number]
            if not self._try((*moves[:number], (task, turn + 1, rank), *moves[number + 1 :])):
                return

    def _try(self, moves: tuple[Move, ...]) -> bool:
        if self._left <= 0:
            return False
        run = self._runner.run(Planned(moves), self._seed, self._inline)
        self.runs += 1
        self._left -= len(run.steps)
        # `run.moves` omits moves that were not reached or had no effect.
        if run.failed_at != self.best.failed_at or len(run.moves) > len(self.best.moves):
            return False
        self.best = run
        return True


def _contested(steps: tuple[Step, ...]) -> Iterator[Step]:
    """Yield the steps at which another task was also runnable, latest first."""
    earliest = len(steps)
    for place in reversed(range(len(steps))):
        if earliest <= place:
            yield steps[place]
        earliest = min(earliest, steps[place].ready)


def _normalize_ranks(moves: tuple[Move, ...]) -> tuple[Move, ...]:
    """Replace the ranks with small integers in the same order."""
    ranks = sorted({0, *(rank for _, _, rank in moves)})
    zero = ranks.index(0)
    return tuple((task, turn, ranks.index(rank) - zero) for task, turn, rank in moves)
