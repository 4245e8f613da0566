"""One run of a test in one order, and how it ended."""

from __future__ import annotations

import gc
import logging
from collections import Counter
from contextlib import contextmanager
from itertools import count
from typing import TYPE_CHECKING, Any, TypeAlias, final

import attrs
from trio.testing import wait_all_tasks_blocked

from actors.testing._errors import NotReplayed
from actors.testing._open import open_test_system
from actors.testing._scheduler import run_watched
from actors.testing._watchdog import Watchdog
from lifecycle import leaves

from ._ready_list import ReadyList, ready_list
from ._run_queue import Planned, RunQueue

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Generator, Iterable

    from actors import System

    from ._run_queue import Move, ScheduleStrategy, Step

FailureSite: TypeAlias = tuple[str, str, int]
"""A type of exception, and the file and the line that raised it."""

CHECK_EVERY = 64
"""Turns between two looks for a deadlock. Two looks are enough: no thread takes part."""


@attrs.frozen(eq=False)
class ScheduleRun:
    """What came of it."""

    steps: tuple[Step, ...]
    moves: tuple[Move, ...]
    failure: BaseException | None
    turns: dict[str, int]
    """How many turns each task had while the test itself ran."""
    places: dict[tuple[str, int], str]
    """Where the tasks were at the turns that were wanted."""

    @property
    def failed_at(self) -> frozenset[FailureSite]:
        """What failed where: two runs that have this in common have failed in the same way."""
        return frozenset(_failed_at(self.failure))

    def is_like(self, other: ScheduleRun) -> bool:
        """Whether both have gone the same way, step by step, to the same end."""
        return self.steps == other.steps and self.failed_at == other.failed_at


@final
@attrs.frozen(eq=False)
class ScheduleRunner:
    """Runs one test as often as needed, each time in a `trio.run` of its own."""

    test: Callable[[System], Awaitable[object]]
    patience: int
    longest: int
    options: dict[str, Any]
    """Of `open_test_system`."""

    def run(
        self, strategy: ScheduleStrategy, seed: int, inline: bool, wanted: Collection[tuple[str, int]] = ()
    ) -> ScheduleRun:
        """Never raises what the test raises, but for what is meant to end the process."""
        order = RunQueue(strategy, self.patience)
        tasks = ReadyList(order, wanted)
        began = 0
        ended = 0

        async def main() -> None:
            nonlocal began, ended
            async with open_test_system(seed=seed, inline=inline, **self.options) as system:
                _yield_often(system)
                await wait_all_tasks_blocked()
                order.is_open = True
                began = len(order.steps)
                try:
                    await self.test(system)
                finally:
                    order.is_open = False
                    ended = len(order.steps)

        failure: BaseException | None = None
        watchdog = Watchdog(self.longest, CHECK_EVERY, grace=0)
        with _gc_disabled(), ready_list(tasks):
            try:
                run_watched(main, watchdog, seed=seed)
            except (KeyboardInterrupt, SystemExit):
                raise
            except BaseException as exc:  # noqa: ASYNC103 (outside of Trio; the explorer raises it)
                failure = exc
        turns = Counter(step.task for step in order.steps[began:ended])
        return ScheduleRun(tuple(order.steps), tuple(order.moves), failure, dict(turns), tasks.places)

    def replay(self, moves: Iterable[Move], seed: int, inline: bool) -> ScheduleRun:
        """Run the schedule that these moves stand for. If the test passes and has not come to all of them, that is a
        failure too."""
        plan = Planned(moves)
        run = self.run(plan, seed, inline)
        if run.failure is None and plan.missed:
            return attrs.evolve(run, failure=NotReplayed(plan.missed))
        return run


@contextmanager
def without_logs() -> Generator[None]:
    """For runs that only look for a smaller schedule: what they log would bury the log of the one that is shown."""
    level = logging.root.manager.disable
    logging.disable()
    try:
        yield
    finally:
        logging.disable(level)


def _yield_often(system: System) -> None:
    """Slices of one message, and a schedule point at every ask that is handled inline."""
    system.slice.messages = 1
    system.slice.seconds = 0.0
    system.slice.clock = count().__next__


@contextmanager
def _gc_disabled() -> Generator[None]:
    """When the garbage collector runs depends on what the process has done before: not within a schedule."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


def _failed_at(error: BaseException | None) -> Generator[FailureSite]:
    for each in [] if error is None else leaves(error):
        file, line = "", 0
        trace = each.__traceback__
        while trace is not None:
            file, line = trace.tb_frame.f_code.co_filename, trace.tb_lineno
            trace = trace.tb_next
        yield type(each).__qualname__, file, line
