"""Many handles on few leases, in a process of its own: their memory, their time, and what the store sees of them.

`python -m benchmarks.leases._handles N` prints one JSON line: `bytes_each`, the resident memory of a handle; `wall` and
`cpu`, the seconds to register and release them all; `renewals`, how often a lease was renewed per cadence.
"""

from __future__ import annotations

import json
import random
import sys
from typing import Final

import trio
import trio.testing

from benchmarks._common._harness import Case, Sample, Watch
from benchmarks._common._idle import resident
from benchmarks._common._processes import run_once
from benchmarks.leases._loss import SETTINGS, Witness
from leases import LeaseHandle, LeaseManager, MemoryStore

TTL: Final = 10
SHARED_BY: Final = 100
"""Handles of one lease."""
CADENCES: Final = 30
"""How long the renewals are counted."""


async def _renewals(witness: Witness, leases: int) -> float:
    """How often a lease is renewed while a cadence passes."""
    before = witness.renewals
    await trio.sleep(CADENCES * SETTINGS.cadence * TTL)
    return (witness.renewals - before) / leases / CADENCES


async def _measure(n: int, found: dict[str, float]) -> None:
    store, manager, watch = MemoryStore(), LeaseManager(settings=SETTINGS), Watch()
    witness = Witness(store)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(manager.run)
        leases = [(await store.grant(TTL)).id for _ in range(max(1, n // SHARED_BY))]
        kept = [await manager.register(lease, TTL, witness) for lease in leases]
        before = resident()
        handles: list[LeaseHandle] = []
        with watch:
            for number in range(n):
                handles.append(await manager.register(leases[number % len(leases)], TTL, witness))  # noqa: PERF401
        found["bytes_each"] = (resident() - before) / n
        found["renewals"] = await _renewals(witness, len(leases))
        assert not any(handle.lost.is_set() for handle in kept + handles)
        random.shuffle(handles)
        wall, cpu = watch.wall, watch.cpu
        with watch:
            for handle in handles:
                handle.release()
            manager.snapshot(most=0)  # takes them in
        found |= {"wall": wall + watch.wall, "cpu": cpu + watch.cpu}
        nursery.cancel_scope.cancel()


def case(count: int) -> Case:
    """So many handles, each registered and released once."""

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
