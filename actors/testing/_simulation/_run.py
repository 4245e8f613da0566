"""Run a simulated test for each seed, and reduce the faults of a failure."""

import logging
import random
import warnings
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import ExitStack
from contextvars import Context
from datetime import timedelta
from functools import partial
from math import inf
from typing import Final, NamedTuple, NoReturn, final

import trio

from actors import InvalidSetting
from actors.testing._locations import failure_sites, task_location
from actors.testing._observation import TEST, RunObservation
from actors.testing._open import unshield
from actors.testing._scheduler import seeded_scheduler, without_automatic_collection
from lifecycle import leaves
from lifecycle._util._allowed_failures import AllowedFailures, UnreadFailures, allowed_failures
from lifecycle._util._callables import name_of
from lifecycle._util._durations import to_seconds
from lifecycle._util._environment import ENVIRONMENT
lazy from lifecycle._util._unseen_failures import UnseenFailures

from ._disk import HostDisk
from ._escapes import Escape
from ._outages import OUTAGE_ERRORS
from ._patches import simulated_machine
from ._process import Process
from ._scheduler import Scheduler
from ._simulation import Simulation
from ._trace import SimulationFailed, SimulationTrace
from ._world import TimelineHandler, World

MAX_REDUCTION_RUNS: Final = 100


NOT_REPLAYED: Final = (
    "Seed {} does not replay exactly{}. Check for state shared between runs, such as module globals, and for real "
    "threads, real I/O and iteration over sets."
)


class _Result(NamedTuple):
    trace: SimulationTrace
    error: BaseException | None
    escapes: dict[str, Escape]


def run_simulation(
    test: Callable[[Simulation], Awaitable[object]],
    *,
    seeds: int | Iterable[int] = 10,
    faults: Collection[int] | None = None,
    time_limit: float | timedelta = 3600.0,
    unread_failures: UnreadFailures = False,
    check_replay: bool = True,
) -> list[SimulationTrace]:
    """Run `await test(simulation)` for each seed, each time in a new Trio run, and return one trace per seed.

    Call it outside Trio, in one thread at a time. The test must create all its mutable state itself, because it runs
    many times. Hosts that are still running when it returns are cancelled, and errors that this causes are ignored.

    A `RuntimeWarning` names each kind of real resource that a host used, such as a file or a thread.

    Args:
        test: An async function that takes a `Simulation`.
        seeds: The seeds, or how many to run starting from 0.
        faults: The numbers of the random faults to inject, from a failure report. This turns off fault reduction.
        time_limit: Virtual seconds after which a run fails.
        unread_failures: The absorbed errors to allow, as for `open_test_system`. The errors that faults cause, such as
            `OSError`, timeouts and those of an unreachable store or node, are always allowed.
        check_replay: Whether to run the first seed once more at the end, and issue a `RuntimeWarning` if it differs.

    Raises:
        SimulationFailed: The test or a host raised an exception, Tenure absorbed one that no code received, an
            assertion was skipped, a host used something that cannot be simulated, or the run hung. It hangs if it
            reaches `time_limit`, or if tasks keep running without letting time pass (a livelock). The seed is first
            rerun up to 100 times to remove the random faults that the failure does not need. The error gives those
            faults, a timeline with Tenure's log records, and the replay command.
        InvalidSetting: There are no seeds, or `time_limit` is not positive and finite.
    """
    __tracebackhide__ = True
    time_limit = to_seconds(time_limit)
    chosen = range(seeds) if isinstance(seeds, int) else list(seeds)
    if not chosen:
        raise InvalidSetting(f"seeds must be at least 1, or a nonempty list (got {seeds!r})")
    if not 0 < time_limit < inf:
        raise InvalidSetting(f"time_limit must be positive and finite (got {time_limit!r})")
    allowed = allowed_failures(unread_failures, "run_simulation(..., {})")
    run = partial(_run_once, test, time_limit, allowed)
    traces: list[SimulationTrace] = []
    escapes: dict[str, Escape] = {}
    with simulated_machine():
        for seed in chosen:
            result = run(seed, faults)
            escapes = result.escapes | escapes
            if result.error is not None:
                options = "" if time_limit == 3600 else f", time_limit={time_limit}"
                options += f", {argument}" if (argument := allowed.argument()) else ""
                _raise_failure(
                    partial(run, seed), result, name_of(test, qualified=True), options, is_replay=faults is not None
                )
            traces.append(result.trace)
        again = run(chosen[0], faults) if check_replay else None
    for escape in escapes.values():
        escape.warn()
    if again is not None and (again.error is not None or again.trace.digest != traces[0].digest):
        failed = "" if again.error is None else f": a second run failed with {_summarize(again.error)}"
        warnings.warn(NOT_REPLAYED.format(chosen[0], failed), RuntimeWarning, stacklevel=2)
    return traces


def _raise_failure(
    run: Callable[[Collection[int]], _Result], result: _Result, name: str, options: str, *, is_replay: bool
) -> NoReturn:
    __tracebackhide__ = True
    trace, error, escapes = result if is_replay else _reduce(run, result)
    assert error is not None, "reduction keeps the failure"
    replay = f"run_simulation({name}, seeds=[{trace.seed}], faults={list(trace.faults)}{options})"
    failure = SimulationFailed(trace, _summarize(error), replay)
    for escape in escapes.values():
        failure.add_note(str(escape))
    if not is_replay and ((again := run(trace.faults)).trace.digest != trace.digest or again.error is None):
        failure.add_note(NOT_REPLAYED.format(trace.seed, ""))
    raise failure from error


def _summarize(error: BaseException) -> str:
    first = next(iter(leaves(error)))
    return f"{type(first).__name__}: {first}".partition("\n")[0]


def _reduce(run: Callable[[Collection[int]], _Result], best: _Result) -> _Result:
    """Remove ever smaller groups of faults while the run still fails in the same way."""
    wanted, runs = failure_sites(best.error), 0
    size = len(best.trace.faults)
    while size:
        before = list(best.trace.faults)
        for start in range(0, len(before), size):
            if runs == MAX_REDUCTION_RUNS:
                return best
            runs += 1
            result = run(set(best.trace.faults) - set(before[start : start + size]))
            if failure_sites(result.error) == wanted:
                best = result
        if size > 1 or len(best.trace.faults) == len(before):
            size //= 2
    return best


def _run_once(
    test: Callable[[Simulation], Awaitable[object]],
    time_limit: float,
    allowed: AllowedFailures,
    seed: int,
    faults: Collection[int] | None,
) -> _Result:
    scheduler, logger = Scheduler(seed), logging.getLogger("tenure")

    async def run_test(world: World, process: Process, failures: UnseenFailures) -> None:
        ENVIRONMENT.set(process)
        simulation = Simulation(world)
        error = await process.run(partial(test, simulation))
        if error is None and not world.finished.is_set():
            error = Context().run(_unseen_failure, simulation, failures)
        world.finish(error)

    async def main() -> _Result:
        observation = RunObservation(allowed)
        stack.enter_context(observation)  # It also takes the errors of the teardown, which fail no test.
        observation.failures.outages.update(OUTAGE_ERRORS)
        async with trio.open_nursery() as nursery:
            world = World(seed, faults, time_limit, scheduler, nursery)
            world.checks_assertions = not observation.failures.allowed.allows_assertions
            logger.addHandler(handler := TimelineHandler(world))
            stack.callback(logger.removeHandler, handler)
            trio.socket.set_custom_socket_factory(world.sockets)
            trio.socket.set_custom_hostname_resolver(world.sockets)
            scheduler.on_livelock = partial(world.finish, TimeoutError("Livelock: tasks keep running and never block"))
            process = Process(world, TEST, 1, HostDisk().files)
            nursery.start_soon(run_test, world, process, observation.failures)
            try:
                with trio.move_on_after(time_limit):
                    await world.finished.wait()
                place = "" if process.task is None else task_location(process.task)
                world.finish(TimeoutError(f"The test exceeded time_limit={time_limit:g} virtual seconds. {place}"))
                if world.error is not None:
                    observation.explain(world.error)
                digest = scheduler.digest.hexdigest()
                trace = SimulationTrace(seed, trio.current_time(), dict(world.faults), tuple(world.timeline), digest)
            finally:
                with trio.CancelScope(shield=True):
                    await _tear_down(world)
            nursery.cancel_scope.cancel()
        return _Result(trace, world.error, world.escapes)

    with seeded_scheduler(seed, scheduler), without_automatic_collection(), ExitStack() as stack:
        stack.callback(random.setstate, random.getstate())
        random.seed(seed)
        stack.callback(setattr, logger, "propagate", logger.propagate)
        logger.propagate = False
        result = trio.run(main, clock=scheduler.clock, instruments=[_HostAssigner()])
    for leaf in () if result.error is None else leaves(result.error):
        if not _is_failure(leaf):
            leaf.add_note(f"in the simulation with seed {seed}")
            raise leaf
    return result


def _unseen_failure(simulation: Simulation, failures: UnseenFailures) -> BaseException | None:
    """Return the reason why a test that has returned must fail, if there is one."""
    if unseen := failures.pending():
        error = unseen[0].cause
        error.add_note(failures.verdict(unseen))
        return error
    return simulation.unwinding_failure_()


def _is_failure(error: BaseException) -> bool:
    """Return False for what must not be rerun: an interrupt, a skipped test, or pytest-timeout's real-time limit."""
    is_pytest_failure = type(error).__name__ == "Failed" and not str(error).startswith("Timeout")
    return is_pytest_failure or isinstance(error, (Exception, SystemExit))


async def _tear_down(world: World) -> None:
    """Unwind all processes, including crashed ones: Trio cannot exit while their tasks exist."""
    world.begin_teardown()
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
