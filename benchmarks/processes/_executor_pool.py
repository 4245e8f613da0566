"""Measure one load on a `ProcessPoolExecutor`. With `spawn`, its workers are new interpreters, like Tenure's."""

import multiprocessing
import os
import sys
from concurrent.futures import ProcessPoolExecutor

from benchmarks.processes._measurement import WORKERS, compute, limit_numpy_threads, read_clocks, report, value_for


def echo(value: object) -> object:
    return value


def main(load: str, calls: int, start_method: str = "spawn") -> None:
    context, began = multiprocessing.get_context(start_method), read_clocks([])
    all_started = context.Barrier(WORKERS)
    with ProcessPoolExecutor(WORKERS, context, all_started.wait) as pool:
        for future in [pool.submit(echo, None) for _ in range(WORKERS)]:
            future.result()
        workers = [child.pid for child in multiprocessing.active_children() if child.pid]
        servers = [pool.submit(os.getppid).result()] if start_method == "forkserver" else []
        if load != "start":
            value = value_for(load)
            for count in (max(calls // 3, 2 * WORKERS), calls):  # The first pass warms up.
                began = read_clocks([*workers, *servers])
                if load == "map":
                    assert [*pool.map(compute, range(count))] == [*range(count)]
                    continue
                for _ in range(count):
                    pool.submit(echo, value).result()
        report(began, workers, servers)


if __name__ == "__main__":
    limit_numpy_threads()
    main(sys.argv[1], int(sys.argv[2]), *sys.argv[3:])
