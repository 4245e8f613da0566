"""Measure the memory and shutdown time of many idle actors, services or tasks in a fresh process.

`python -m benchmarks._common._idle actors|services|tasks N` prints one JSON line: `bytes_each` is the resident memory
per item; `start` and `stop` are the wall and CPU seconds for all N.
"""

import contextlib
import functools
import gc
import json
import resource
import sys
from collections.abc import Sequence
from pathlib import Path

import trio
import trio.testing

from actors import open_system
from benchmarks._common._harness import Case, Sample, Stopwatch
from benchmarks._common._processes import run_once
from benchmarks._common._trio_baseline import Meter
from benchmarks.actors._cases import CountingActor
from lifecycle import open_runtime

COUNT = 10_000
NAMES = {"actors": "tenure.stop_idle", "services": "tenure.stop_services", "tasks": "raw.cancel_idle"}
#: Started before the baseline reading, to exclude one-time allocations.
_WARMUP_COUNT = 100


def resident() -> int:
    """Collect garbage and return the resident memory in bytes."""
    gc.collect()
    status = Path("/proc/self/statm")
    if status.exists():
        return int(status.read_text().split()[1]) * resource.getpagesize()
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak if sys.platform == "darwin" else peak * 1024


async def _actors(n: int, start: Stopwatch, stop: Stopwatch) -> float:
    meter = Meter()
    with contextlib.ExitStack() as ending:  # exits after the system, so the timing includes the shutdown report
        async with open_system(name="bench") as system:
            refs = [await system.spawn(CountingActor, meter) for _ in range(_WARMUP_COUNT)]
            await trio.testing.wait_all_tasks_blocked()
            before = resident()
            with start:
                refs += [await system.spawn(CountingActor, meter) for _ in range(n)]
                await trio.testing.wait_all_tasks_blocked()
            each = (resident() - before) / n
            ending.enter_context(stop)
    return each


async def _services(n: int, start: Stopwatch, stop: Stopwatch) -> float:
    with contextlib.ExitStack() as ending:
        async with open_runtime() as context:
            part = context.component("part")

            async def serve() -> None:
                await part.stopping.wait()

            for _ in range(_WARMUP_COUNT):
                part.group.spawn_service(serve)
            await trio.testing.wait_all_tasks_blocked()
            before = resident()
            with start:
                for _ in range(n):
                    part.group.spawn_service(serve)
                await trio.testing.wait_all_tasks_blocked()
            each = (resident() - before) / n
            ending.enter_context(stop)
    return each


async def _tasks(n: int, start: Stopwatch, stop: Stopwatch) -> float:
    with contextlib.ExitStack() as ending:
        async with trio.open_nursery() as nursery:
            for _ in range(_WARMUP_COUNT):
                nursery.start_soon(trio.sleep_forever)
            await trio.testing.wait_all_tasks_blocked()
            before = resident()
            with start:
                for _ in range(n):
                    nursery.start_soon(trio.sleep_forever)
                await trio.testing.wait_all_tasks_blocked()
            each = (resident() - before) / n
            ending.enter_context(stop)
            nursery.cancel_scope.cancel()
    return each


def cases(count: int = COUNT, kinds: Sequence[str] = ("actors", "tasks")) -> list[Case]:
    """Return one case per kind. Samples time the shutdown; startup time and memory are in `extra`."""

    def case(name: str, kind: str) -> Case:
        return Case(name, "idle", count, functools.partial(_measured, kind), fixed=True)

    return [case(NAMES[kind], kind) for kind in kinds]


def _measured(kind: str, n: int) -> Sample:
    answer = run_once([sys.executable, "-m", "benchmarks._common._idle", kind, str(n)], within=120)
    start, stop = answer["start"], answer["stop"]
    extra = {"bytes_each": answer["bytes_each"], "start_cpu": start["cpu"], "start_wall": start["wall"]}
    return Sample(n, stop["wall"], stop["cpu"], extra)


def main(kind: str, n: int) -> None:
    """Measure one kind and print its line."""
    start, stop = Stopwatch(), Stopwatch()
    each = trio.run({"actors": _actors, "services": _services, "tasks": _tasks}[kind], n, start, stop)
    times = {name: {"wall": watch.wall, "cpu": watch.cpu} for name, watch in (("start", start), ("stop", stop))}
    print(json.dumps({"kind": kind, "n": n, "bytes_each": each, **times}))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
