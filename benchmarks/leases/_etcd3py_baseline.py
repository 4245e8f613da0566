"""etcd3-py as it comes from PyPI: one renewal a call, by 16 threads that share a client.

`benchmarks.leases` runs it in a process of its own, where nothing of ours is in its way.
"""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from importlib.metadata import version
from itertools import cycle, islice
from typing import Any

import etcd3  # type: ignore[import-untyped]  # pyright: ignore[reportMissingTypeStubs]

from benchmarks._peers._worker import Watch, main

THREADS = 16


@cache
def client() -> Any:
    """One for all rounds, as a service has it."""
    host, _, port = os.environ["TENURE_BENCH_ETCD"].rpartition(":")
    return etcd3.Client(host, int(port))  # pyright: ignore[reportUnknownMemberType, reportUnknownVariableType]


def keepalive(watch: Watch, n: int) -> int:
    """Each thread renews its part of the leases, one after the other."""
    first, count = map(int, os.environ["TENURE_BENCH_LEASES"].split("+"))
    leases = list(islice(cycle(range(first, first + count)), n))
    once = client().lease_keep_alive_once

    def renew(part: int) -> int:
        return sum(once(lease).TTL > 0 for lease in leases[part::THREADS])

    with ThreadPoolExecutor(THREADS) as threads, watch:
        done = sum(threads.map(renew, range(THREADS)))
    if done != n:
        raise RuntimeError(f"{n - done} of {n} leases were not renewed")
    return done


if __name__ == "__main__":
    main(version("etcd3-py"), {"keepalive": keepalive})
