"""Run scenarios concurrently on real processes, and check their histories."""

import time
import traceback
from itertools import chain, zip_longest

import trio

from tests.acceptance import _app_scenarios, _entity_scenarios, _option_mixture, _worker_scenarios
from tests.acceptance._checkers import Violation, check
from tests.acceptance._driver import drive
from tests.acceptance._events import Stall, encode
from tests.acceptance._history import History
from tests.acceptance._real import MIN_STALL, open_platform
from tests.actors.app.model._options import CLOCK_ERROR

_GROUPS = (
    _worker_scenarios.SCENARIOS,
    _entity_scenarios.SCENARIOS,
    _app_scenarios.SCENARIOS,
    _option_mixture.SCENARIOS,
)
SHORT_SCENARIOS = [*filter(None, chain(*zip_longest(*_GROUPS)))]

HEARTBEAT = 0.05
PARALLEL_STARTS = 2
"""Starting a scenario takes most of its CPU time. Limiting that keeps the running ones responsive."""
TIMING_CHECKERS = {"once", "delay", "options"}
"""These compare due times, which follow the wall clock, with the history, which follows the monotonic clock."""


async def run_all(scenarios, folder, seed, *, jobs, time_limit, on_end=lambda scenario: None):
    """Run `jobs` scenarios at a time, in order. Each has `time_limit` seconds, and a directory in `folder`.

    The host of a virtual machine can step the wall clock, which makes work look early or late. A scenario that only
    `TIMING_CHECKERS` reject after such a step runs once more, and is judged by that run.
    """
    stalls, running, starting = [], trio.Semaphore(jobs), trio.Semaphore(PARALLEL_STARTS)

    async def record(scenario, place, on_start):
        began = time.monotonic()
        place.mkdir(parents=True)
        try:
            async with open_platform(scenario, place) as platform:
                await platform.prepare()
                on_start()
                with trio.fail_after(time_limit):
                    await drive(scenario, platform, seed)
                await platform.check_backup()
        except Exception:
            (place / "error.txt").write_text(traceback.format_exc())
        with (place / "history.jsonl").open("ab") as history:
            history.writelines(encode(each) + b"\n" for each in stalls if each.time > began)

    async def run(scenario, task_status):
        place, offset = folder / scenario.name, _wall_clock_offset()
        await record(scenario, place, task_status.started)
        step = _wall_clock_offset() - offset
        if abs(step) > CLOCK_ERROR and await trio.to_thread.run_sync(_has_only_timing_violations, place):
            kept = place.rename(folder / f"{scenario.name}.clock-step")
            print(f"The wall clock stepped by {step:+.2f} s, so {scenario.name} runs again. Its history is in {kept}")
            await record(scenario, place, lambda: None)
        await trio.to_thread.run_sync(on_end, scenario)
        running.release()

    async def start(scenario):
        try:
            await scenario_tasks.start(run, scenario)
        except RuntimeError:  # It ended before it had started, and has recorded why.
            if not (folder / scenario.name / "error.txt").exists():
                raise
        starting.release()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(_measure_stalls, stalls)
        async with trio.open_nursery() as scenario_tasks:
            for each in scenarios:
                await running.acquire()
                await starting.acquire()
                scenario_tasks.start_soon(start, each)
        nursery.cancel_scope.cancel()


def _wall_clock_offset():
    return time.time() - time.monotonic()


def _has_only_timing_violations(place):
    checkers = {each.checker for each in violations_in(place)}
    return bool(checkers) and checkers <= TIMING_CHECKERS


async def _measure_stalls(stalls):
    while True:
        due = time.monotonic() + HEARTBEAT
        await trio.sleep(HEARTBEAT)
        if (late := time.monotonic() - due) > MIN_STALL:
            stalls.append(Stall(late))


def violations_in(place):
    """Check the history in the directory of a scenario. A scenario that did not finish violates "harness"."""
    if (place / "error.txt").exists():
        return [Violation("harness", _last_error((place / "error.txt").read_text()))]
    return check(History.read(place / "history.jsonl"))


def _last_error(text):
    return [line.strip(" |") for line in text.splitlines() if line.strip(" |+-")][-1] + " (see error.txt)"
