"""Baseline: unmodified etcd3-py, with one renewal per call and 16 threads that share a client.

It runs in a separate process, isolated from Tenure.
"""

import os
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from importlib.metadata import version
from itertools import cycle, islice
from typing import Any

import etcd3  # type: ignore[import-untyped]  # pyright: ignore[reportMissingTypeStubs]

from benchmarks._peers._worker import Stopwatch, main

THREADS = 16


@cache
def client() -> Any:
    """Return one client for all rounds, as a service would use."""
    host, _, port = os.environ["TENURE_BENCH_ETCD"].rpartition(":")
    return etcd3.Client(host, int(port))  # pyright: ignore[reportUnknownMemberType, reportUnknownVariableType]


def keepalive(watch: Stopwatch, n: int) -> int:
    """Renew the leases, divided among the threads."""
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
