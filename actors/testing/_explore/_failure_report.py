"""What a reader is told of a schedule that fails."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

    from ._run_queue import Move
    from ._schedule_run import ScheduleRun

MAX_NAMES = 4


def describe_schedule(run: ScheduleRun) -> str:
    """Describe each move of a failing schedule and its effect, one per line."""
    if not run.moves:
        return "The test fails when all tasks run in FIFO order"
    lines = "".join(f"\n  {_describe_move(run, move)}" for move in run.moves)
    return f"The test fails when tasks run in FIFO order, except that{lines}"


def _describe_move(run: ScheduleRun, move: Move) -> str:
    task, turn, _ = move
    place = next(place for place, step in enumerate(run.steps) if step.task == task and step.turn == turn)
    step = run.steps[place]
    where = run.places.get((task, turn), "")
    waited = Counter(other.task for other in run.steps[step.ready : place])
    others = f" until {_names(waited)} ran" if waited else ""
    return f"{task} is delayed from turn {turn}{where and f', {where},'}{others}"


def _names(tasks: Counter[str]) -> str:
    names = [name if times == 1 else f"{name} ({times} turns)" for name, times in tasks.most_common(MAX_NAMES)]
    if len(tasks) > MAX_NAMES:
        names.append(f"{len(tasks) - MAX_NAMES} more")
    return " and ".join(filter(None, [", ".join(names[:-1]), names[-1]]))


def difference(first: ScheduleRun, second: ScheduleRun) -> str:
    """Describe where two runs of the same schedule diverge."""
    for number, (one, other) in enumerate(_pairs(first, second)):
        if one != other:
            return f"at step {number + 1}, {one or 'nothing'} ran the first time and {other or 'nothing'} the second"
    return "the two runs had different outcomes"


def _pairs(first: ScheduleRun, second: ScheduleRun) -> Iterator[tuple[str | None, str | None]]:
    for number in range(max(len(first.steps), len(second.steps))):
        one, other = (run.steps[number].task if number < len(run.steps) else None for run in (first, second))
        yield one, other
