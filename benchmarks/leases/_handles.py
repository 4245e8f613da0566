"""Measure many handles that share few leases, in a fresh process.

`python -m benchmarks.leases._handles N` prints one JSON line: resident memory per handle (`bytes_each`), seconds to
register and release all handles (`wall`, `cpu`), and renewals per lease and interval (`renewals`).
"""

import json
import random
import sys
from typing import Final

import trio
import trio.testing

from benchmarks._common._harness import Case, Sample, Stopwatch
from benchmarks._common._idle import resident
from benchmarks._common._processes import run_once
from benchmarks.leases._loss import SETTINGS, RecordingBackend
from leases import LeaseHandle, LeaseManager, MemoryStore

TTL: Final = 10
HANDLES_PER_LEASE: Final = 100
CADENCES: Final = 30
"""Number of renewal intervals to observe."""


async def _renewals(recorder: RecordingBackend, leases: int) -> float:
    """Measure renewals per lease and interval."""
    before = recorder.renewals
    await trio.sleep(CADENCES * SETTINGS.cadence * TTL)
    return (recorder.renewals - before) / leases / CADENCES


async def _measure(n: int, found: dict[str, float]) -> None:
    store, manager, watch = MemoryStore(), LeaseManager(settings=SETTINGS), Stopwatch()
    recorder = RecordingBackend(store)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(manager.run)
        leases = [(await store.grant(TTL)).id for _ in range(max(1, n // HANDLES_PER_LEASE))]
        kept = [await manager.register(lease, TTL, recorder) for lease in leases]
        before = resident()
        handles: list[LeaseHandle] = []
        with watch:
            for number in range(n):
                handles.append(await manager.register(leases[number % len(leases)], TTL, recorder))  # noqa: PERF401
        found["bytes_each"] = (resident() - before) / n
        found["renewals"] = await _renewals(recorder, len(leases))
        assert not any(handle.lost.is_set() for handle in kept + handles)
        random.shuffle(handles)
        wall, cpu = watch.wall, watch.cpu
        with watch:
            for handle in handles:
                handle.release()
            manager.snapshot(most=0)  # applies the pending releases
        found |= {"wall": wall + watch.wall, "cpu": cpu + watch.cpu}
        nursery.cancel_scope.cancel()


def case(count: int) -> Case:
    """Return a case that registers and releases `count` handles."""

    def measured(n: int) -> Sample:
        found = run_once([sys.executable, "-m", "benchmarks.leases._handles", str(n)], within=120)
        extra = {key: float(found[key]) for key in ("bytes_each", "renewals")}
        return Sample(n, found["wall"], found["cpu"], extra)

    return Case("tenure.handles", "handles", count, measured, fixed=True)


def main(n: int) -> None:
    """Measure, in virtual time, and print the line."""
    found: dict[str, float] = {}
    trio.run(_measure, n, found, clock=trio.testing.MockClock(autojump_threshold=0))
    print(json.dumps({"n": n, **found}))


if __name__ == "__main__":
    main(int(sys.argv[1]))
