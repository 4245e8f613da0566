"""Run a simulated test for each seed, and reduce the faults of a failure."""

from __future__ import annotations

import gc
import logging
import random
from contextlib import ExitStack
from datetime import timedelta
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple, final

import trio

from actors import InvalidSetting
from actors.testing._explore._ready_list import ready_list
from actors.testing._open import unshield
from actors.testing._scheduler import seeded_scheduler
from actors.testing._simulated import name_of
from actors.testing._watchdog import task_location
from lifecycle import leaves
from lifecycle._util._durations import to_seconds
from lifecycle._util._environment import ENVIRONMENT

from ._disk import HostDisk
from ._scheduler import Scheduler
from ._simulation import Simulation
from ._trace import SimulationFailed, SimulationTrace
from ._world import TEST, Process, TimelineHandler, World

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterable

MAX_REDUCTION_RUNS: Final = 100


class _Result(NamedTuple):
    trace: SimulationTrace
    error: BaseException | None


def run_simulation(
    test: Callable[[Simulation], Awaitable[object]],
    *,
    seeds: int | Iterable[int] = 10,
    faults: Collection[int] | None = None,
    time_limit: float | timedelta = 3600.0,
) -> list[SimulationTrace]:
    """Run `await test(simulation)` once per seed, each in a new Trio run, and return the traces.

    Call it outside Trio, in one thread at a time. The test must create all its mutable state itself, because it runs
    many times. Hosts that are still running when it returns are cancelled, and their errors are ignored.

    Args:
        test: An async function that takes a `Simulation`.
        seeds: The seeds, or how many to run starting from 0.
        faults: The numbers of the random faults to inject, from a failure report. This turns off fault reduction.
        time_limit: Virtual seconds after which a run fails.

    Raises:
        SimulationFailed: The test or a host raised an exception, or the run hung. The seed is first rerun up to 100
            times to remove the random faults that the failure does not need.
        InvalidSetting: There are no seeds, or `time_limit` is not positive and finite.
    """
    __tracebackhide__ = True
    time_limit = to_seconds(time_limit)
    chosen = range(seeds) if isinstance(seeds, int) else list(seeds)
    if not chosen:
        raise InvalidSetting(f"seeds must be at least 1, or a nonempty list (got {seeds!r})")
    if not 0 < time_limit < inf:
        raise InvalidSetting(f"time_limit must be positive and finite (got {time_limit!r})")
    traces: list[SimulationTrace] = []
    for seed in chosen:
        run = partial(_run_once, test, seed, time_limit)
        result = run(faults)
        if result.error is not None:
            trace, error = _reduce(run, result) if faults is None else result
            assert error is not None, "reduction keeps the failure"
            first = next(iter(leaves(error)))
            problem = f"{type(first).__name__}: {first}".partition("\n")[0]
            limit = "" if time_limit == 3600 else f", time_limit={time_limit}"
            replay = f"run_simulation({name_of(test)}, seeds=[{seed}], faults={list(trace.faults)}{limit})"
            failure = SimulationFailed(trace, problem, replay)
            if faults is None and run(trace.faults).trace.digest != trace.digest:
                failure.add_note(
                    "This run does not replay exactly. Check for state shared between runs, real threads, "
                    "real clocks and iteration over sets."
                )
            raise failure from error
        traces.append(result.trace)
    return traces


def _reduce(run: Callable[[Collection[int]], _Result], best: _Result) -> _Result:
    """Remove ever smaller groups of faults while the run still fails in the same way."""
    wanted, runs = _signature(best.error), 0
    size = len(best.trace.faults)
    while size:
        before = list(best.trace.faults)
        for start in range(0, len(before), size):
            if runs == MAX_REDUCTION_RUNS:
                return best
            runs += 1
            result = run(set(best.trace.faults) - set(before[start : start + size]))
            if _signature(result.error) == wanted:
                best = result
        if size > 1 or len(best.trace.faults) == len(before):
            size //= 2
    return best


def _signature(error: BaseException | None) -> set[tuple[type[BaseException], int]]:
    """Identify a failure by its exception types and the lines that raised them."""
    found: set[tuple[type[BaseException], int]] = set()
    for leaf in () if error is None else leaves(error):
        frame = leaf.__traceback__
        while frame is not None and frame.tb_next is not None:
            frame = frame.tb_next
        found.add((type(leaf), 0 if frame is None else frame.tb_lineno))
    return found


def _run_once(
    test: Callable[[Simulation], Awaitable[object]], seed: int, time_limit: float, faults: Collection[int] | None
) -> _Result:
    scheduler, logger = Scheduler(seed), logging.getLogger("tenure")

    async def run_test(world: World, process: Process) -> None:
        ENVIRONMENT.set(process)
        world.finish(await process.run(partial(test, Simulation(world))))

    async def main() -> _Result:
        async with trio.open_nursery() as nursery:
            world = World(seed, faults, scheduler, nursery)
            logger.addHandler(handler := TimelineHandler(world))
            stack.callback(logger.removeHandler, handler)
            trio.socket.set_custom_socket_factory(world.sockets)
            trio.socket.set_custom_hostname_resolver(world.sockets)
            scheduler.on_livelock = partial(world.finish, TimeoutError("Livelock: tasks keep running and never block"))
            process = Process(world, TEST, 1, HostDisk().files)
            nursery.start_soon(run_test, world, process)
            try:
                with trio.move_on_after(time_limit):
                    await world.finished.wait()
                place = "" if process.task is None else task_location(process.task)
                world.finish(TimeoutError(f"The test exceeded time_limit={time_limit:g} virtual seconds. {place}"))
                digest = scheduler.digest.hexdigest()
                trace = SimulationTrace(seed, trio.current_time(), dict(world.faults), tuple(world.timeline), digest)
            finally:
                with trio.CancelScope(shield=True):
                    await _tear_down(world)
            nursery.cancel_scope.cancel()
        return _Result(trace, world.error)

    with seeded_scheduler(seed), ready_list(scheduler), ExitStack() as stack:
        stack.callback(random.setstate, random.getstate())
        random.seed(seed)
        stack.callback(setattr, logger, "propagate", logger.propagate)
        logger.propagate = False
        if gc.isenabled():
            stack.callback(gc.enable)
            gc.disable()
        result = trio.run(main, clock=scheduler.clock, instruments=[_HostAssigner()])
    for leaf in () if result.error is None else leaves(result.error):
        if not _is_failure(leaf):
            leaf.add_note(f"in the simulation with seed {seed}")
            raise leaf
    return result


def _is_failure(error: BaseException) -> bool:
    """Return False for what must not be rerun: an interrupt, a skipped test, or pytest-timeout's real-time limit."""
    is_pytest_failure = type(error).__name__ == "Failed" and not str(error).startswith("Timeout")
    return is_pytest_failure or isinstance(error, (Exception, SystemExit))


async def _tear_down(world: World) -> None:
    """Unwind all processes, including crashed ones: Trio cannot exit while their tasks exist."""
    world.finish()
    world.scheduler.close()
    while running := [(process, process.task) for process in world.processes if process.task is not None]:
        for process, task in running:
            process.scope.cancel()
            unshield(task)
        await trio.sleep(1)


@final
class _HostAssigner(trio.abc.Instrument):
    """Keeps tasks on the host that owns their nursery."""

    def task_spawned(self, task: trio.lowlevel.Task) -> None:
        # A task inherits the context of its spawner, which may be the test or one of Trio's callbacks.
        nursery = task.parent_nursery
        owner = None if nursery is None else nursery.parent_task.context.get(ENVIRONMENT)
        if owner is not None and task.context.get(ENVIRONMENT) is not owner:
            task.context.run(ENVIRONMENT.set, owner)
