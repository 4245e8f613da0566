"""Reproducible runs with a seeded Trio scheduler and a virtual clock.

Trio shuffles runnable tasks with a private random generator that has no public seed. This module sets that generator
and Trio's deterministic scheduling flag for one run, then restores them. Both are global, so concurrent runs in
different threads work but are not reproducible.
"""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING, TypeVar

import trio

from lifecycle._util._trio_internals import find_internal, require_internals

from ._watchdog import Watchdog

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Generator, Sequence

T = TypeVar("T")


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
    Passing `clock` replaces the virtual clock and disables deadlock detection.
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
        return trio.run(guarded, clock=clock, instruments=instruments)
