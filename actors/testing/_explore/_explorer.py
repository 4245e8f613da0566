"""Many orders of one test, by seed: what fails is narrowed down, describe_schedule, and can be run again."""

from __future__ import annotations

import functools
import inspect
from typing import TYPE_CHECKING, Concatenate, Literal, ParamSpec

import attrs

from actors.testing._open import SHUTDOWN_WITHIN
from actors.testing._simulated import hide_first_parameter, name_of

from ._failure_report import describe_schedule, difference
from ._run_queue import Planned
from ._schedule_run import ScheduleRunner, without_logs
from ._shrink import Shrinker
from ._strategies import strategy_for

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from actors import System

    from ._run_queue import Move
    from ._schedule_run import ScheduleRun

P = ParamSpec("P")

SCHEDULES = 200
PATIENCE = 50
MAX_TURNS = 20_000
SHRINK_PATIENCE = (1, 2, 5)
"""What is tried at the end: the less it takes, the more likely it is to happen."""

NONDETERMINISM_HINT = (
    "Something that does not follow from the seed has a part in it: a thread, `random`, the order of a set"
)


def explore(
    test: Callable[[System], Awaitable[object]],
    *,
    schedules: int = SCHEDULES,
    seed: int = 0,
    inline: bool | Literal["both"] = "both",
    replay: Sequence[Move] | None = None,
    patience: int = PATIENCE,
    longest: int = MAX_TURNS,
    shutdown_within: float = SHUTDOWN_WITHIN,
    unread_failures: bool = False,
    unhealthy: bool = False,
) -> int:
    """Run `async def test(system)` in many orders. Returns how many of them were different ones.

    Each schedule has a `trio.run` of its own, with a virtual clock from 0 and a fresh `open_test_system`. One task runs
    at a time, up to its next checkpoint, and the explorer says who is next; every message and every ask is a
    checkpoint. A task that is ready may be held back while others go on; no virtual time passes until it has run.

    Schedule `n`, counted from 0, has the seed `seed + n`, and every other one is without inline dispatch, unless
    `inline` says otherwise. The first are first come, first served. The rest are drawn: half of them with a new rank
    for each turn of each task, half with one for each task and up to three changes.

    The first failure ends it. The test is run again some dozens of times to find the few turns that matter, and the
    exception gets notes: which they are, and the line that runs this one schedule again, with its `replay`. If the
    test does not go the same way twice, the note says where it parts.

    - `patience`: while a task waits, no other has more than so many turns. With 2 it is about what Trio does itself.
    - `longest`: turns of all tasks together after which a schedule has failed, with `Endless`.

    The other options are `open_test_system`'s. Raises what the test raises, and `Deadlocked`; with `replay`,
    `NotReplayed` if the test passes and has not come to all turns that it names.
    """
    if schedules < 1 or patience < 1 or longest < 1:
        raise ValueError("schedules, patience and longest are whole numbers of at least 1")
    options = {"shutdown_within": shutdown_within, "unread_failures": unread_failures, "unhealthy": unhealthy}
    runner = ScheduleRunner(test, patience, longest, options)
    ways = (True, False) if inline == "both" else (inline,)
    if replay is not None:
        run = runner.replay(replay, seed, ways[0])
        if run.failure is not None:
            raise run.failure
        return 1
    found: set[object] = set()
    turns: dict[bool, dict[str, int]] = {}
    for number in range(schedules):
        way = ways[number % len(ways)]
        run = runner.run(strategy_for(number // len(ways), seed + number, turns.get(way, {})), seed + number, way)
        if run.failure is not None:
            raise _shrink_failure(runner, run, seed + number, way, f"in schedule {number} of {name_of(test)}")
        turns.setdefault(way, run.turns)
        found.add(hash((way, run.steps)))
    return len(found)


def explored(
    *,
    schedules: int = SCHEDULES,
    seed: int = 0,
    inline: bool | Literal["both"] = "both",
    replay: Sequence[Move] | None = None,
    patience: int = PATIENCE,
    longest: int = MAX_TURNS,
    shutdown_within: float = SHUTDOWN_WITHIN,
    unread_failures: bool = False,
    unhealthy: bool = False,
) -> Callable[[Callable[Concatenate[System, P], Awaitable[object]]], Callable[P, None]]:
    """Make a sync test of `async def test(system, ...)` that explores it: see `explore`, which has the same options.

    The other parameters of the test are passed on, the same objects to every schedule.
    """

    def decorate(test: Callable[Concatenate[System, P], Awaitable[object]]) -> Callable[P, None]:
        if not inspect.iscoroutinefunction(test):
            raise TypeError(f"@explored takes an `async def test(system, ...)`, not {test!r}")

        @functools.wraps(test)
        def run(*args: P.args, **kwargs: P.kwargs) -> None:
            @functools.wraps(test)
            async def with_parameters(system: System) -> None:
                await test(system, *args, **kwargs)

            explore(
                with_parameters, schedules=schedules, seed=seed, inline=inline, replay=replay, patience=patience,
                longest=longest, shutdown_within=shutdown_within, unread_failures=unread_failures, unhealthy=unhealthy,
            )  # fmt: skip

        hide_first_parameter(run, test)
        return run

    return decorate


def _shrink_failure(runner: ScheduleRunner, run: ScheduleRun, seed: int, inline: bool, where: str) -> BaseException:
    """The failure of the smallest schedule that fails in the same way, with notes for the reader."""
    with without_logs():
        again = runner.run(Planned(run.moves), seed, inline)
    if not again.is_like(run):
        return _with_notes(
            run, f"{where}, which does not go the same way again: {difference(run, again)}. {NONDETERMINISM_HINT}"
        )
    with without_logs():
        best = Shrinker(runner, again, seed, inline).shrink()
        runner = _minimize_patience(runner, best, seed, inline)
    best = runner.run(Planned(best.moves), seed, inline, [(task, turn) for task, turn, _ in best.moves])
    options = [f"seed={seed}", f"inline={inline}"]
    options += [f"patience={runner.patience}"] if runner.patience != PATIENCE else []
    options += [f"longest={runner.longest}"] if runner.longest != MAX_TURNS else []
    options += [f"replay={list(best.moves)!r}"]
    return _with_notes(best, f"{where}; to see it again: @explored({', '.join(options)})", describe_schedule(best))


def _minimize_patience(runner: ScheduleRunner, best: ScheduleRun, seed: int, inline: bool) -> ScheduleRunner:
    """The same with the least patience that the failure takes."""
    for patience in SHRINK_PATIENCE:
        candidate = attrs.evolve(runner, patience=min(patience, runner.patience))
        run = candidate.run(Planned(best.moves), seed, inline)
        if run.failed_at == best.failed_at and run.moves == best.moves:
            return candidate
    return runner


def _with_notes(run: ScheduleRun, *notes: str) -> BaseException:
    assert run.failure is not None
    for note in notes:
        run.failure.add_note(note)
    return run.failure
