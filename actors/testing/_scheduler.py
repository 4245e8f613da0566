"""Reproducible runs with a seeded Trio scheduler and a virtual clock.

Trio shuffles runnable tasks with a private random generator that has no public seed. This module sets that generator
and Trio's deterministic scheduling flag for one run, then restores them. Both are global, so concurrent runs in
different threads work but are not reproducible.

Simulations, `explore` and `run_virtual` control Tenure's other inputs in the same way. A `SeededProcess` supplies its
jitter and its name, and makes its systems count their time slices. Garbage is collected only at fixed steps.
"""

from __future__ import annotations

import gc
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final, TypeVar, final

import trio

from lifecycle._util._environment import VIRTUAL_PROCESS, VirtualProcess
from lifecycle._util._trio_internals import find_internal, require_internals

from ._skipped_threads import SkippedThreads
from ._watchdog import Watchdog

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Generator, Sequence

T = TypeVar("T")

COLLECT_EVERY: Final = 100_000
COLLECT_YOUNG_EVERY: Final = 100
"""Iterations of Trio's loop between garbage collections of all objects, and of those created since the last one."""


@contextmanager
def seeded_scheduler(seed: int) -> Generator[None]:
    """Make the task order of `trio.run` inside the block depend only on `seed`.

    Use it in one thread at a time. It does not control threads, sockets, the `random` module or string hashes. Raises
    `RuntimeError` if the installed Trio version is unsupported.
    """
    require_internals(
        "Deterministic scheduling", "trio._core._run._r", "trio._core._run._ALLOW_DETERMINISTIC_SCHEDULING"
    )
    run = find_internal("trio._core._run")
    generator, flag = run._r, run._ALLOW_DETERMINISTIC_SCHEDULING
    state = generator.getstate()
    generator.seed(seed)
    run._ALLOW_DETERMINISTIC_SCHEDULING = True
    try:
        yield
    finally:
        generator.setstate(state)
        run._ALLOW_DETERMINISTIC_SCHEDULING = flag


@contextmanager
def without_automatic_collection() -> Generator[None]:
    """Disable the garbage collector. Finalizers wake tasks, and its timing depends on what the process did before."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


@final
class _Collector(trio.abc.Instrument):
    """Collects garbage at fixed steps."""

    def __init__(self) -> None:
        self._steps = 0

    def before_io_wait(self, timeout: float) -> None:
        self._steps += 1
        if self._steps % COLLECT_EVERY == 0:
            gc.collect()
        elif self._steps % COLLECT_YOUNG_EVERY == 0:
            gc.collect(0)


def run_virtual(
    main: Callable[[], Awaitable[T]],
    *,
    seed: int = 0,
    clock: trio.abc.Clock | None = None,
    instruments: Sequence[trio.abc.Instrument] = (),
) -> T:
    """Run `main` like `trio.run`, with a seeded scheduler and a virtual clock, and return its result.

    The clock starts at 0 and jumps to the next deadline whenever all tasks are blocked. If there is no deadline,
    `Deadlocked` is raised. The clock does not wait for threads, processes or sockets, so use real time with those.
    The only thread that it waits for is a worker's `def` handler, for up to one real second. Passing `clock` replaces
    the virtual clock and disables deadlock detection.

    `seed` also determines the jitter of systems, apps, channels and leases that `main` opens, so one seed gives one run
    in any process. It does not control threads, the `random` module, the date or the values of IDs. The garbage
    collector runs only at fixed steps of the scheduler. None of this applies to a `clock` that follows real time.
    """
    return run_watched(main, Watchdog(), seed=seed, clock=clock, instruments=instruments)


def run_watched(
    main: Callable[[], Awaitable[T]],
    watchdog: Watchdog,
    *,
    seed: int,
    clock: trio.abc.Clock | None = None,
    instruments: Sequence[trio.abc.Instrument] = (),
) -> T:
    """Implement `run_virtual` with the given watchdog, which is unused if `clock` is passed."""
    from trio.testing import MockClock

    async def guarded() -> T:
        result: list[T] = []
        try:
            with watchdog.scope:
                result.append(await main())
        except BaseException as exc:
            if watchdog.found is None:
                raise
            raise watchdog.found from exc  # noqa: ASYNC104 (cancelled by the watchdog)
        if not result:
            assert watchdog.found is not None, "only the watchdog cancels this scope"
            raise watchdog.found
        return result[0]

    if clock is None:
        clock = MockClock(autojump_threshold=0)
        instruments = [*instruments, watchdog]
    with seeded_scheduler(seed):
        if isinstance(clock, MockClock) and not clock.rate:
            return _run_seeded(guarded, seed, clock, instruments)
        return trio.run(guarded, clock=clock, instruments=instruments)


def _run_seeded(
    main: Callable[[], Awaitable[T]], seed: int, clock: trio.abc.Clock, instruments: Sequence[trio.abc.Instrument]
) -> T:
    """Run `main` as a `SeededProcess`. An exception gets a note for each input that the seed did not control."""
    process, threads = VirtualProcess(seed), SkippedThreads(clock)
    collectors = [_Collector()] if gc.isenabled() else []
    token = VIRTUAL_PROCESS.set(process)
    try:
        with without_automatic_collection():
            return trio.run(main, clock=clock, instruments=[*instruments, threads, *collectors])
    except BaseException as error:
        if threads.note is not None:
            error.add_note(threads.note)
        if process.cron_start is not None:
            began = datetime.fromtimestamp(process.cron_start, UTC)
            error.add_note(
                "Cron ticks depend on the date. If they matter here, reproduce the failure inside "
                f"time_machine.travel({began.isoformat()!r}, tick=False)."
            )
        raise
    finally:
        VIRTUAL_PROCESS.reset(token)
