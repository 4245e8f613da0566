"""How Tenure's costs change with many waiting jobs, many job types, an open snapshot and a long history."""

import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

import attrs
import psycopg

from benchmarks._common import _command
from benchmarks._common._harness import Sample
from benchmarks.jobs._deployment import Library, Store, deploy
from tests._postgres import sql

_FILLING_TASKS: Final = 256
_SERIAL_JOBS: Final = 2560
"""So many jobs finish within a deployment's timeout, even if they run one at a time."""
_SIZE: Final = (
    "SELECT sum(pg_total_relation_size(oid)) FROM pg_class WHERE relkind = 'r' AND starts_with(relname, 'tenure_')"
)


def behind(obstacle: str, library: Library, count: int, kind: str = "") -> Sample:
    """Measure one producer's jobs behind `count` others that are "delayed", "unserved" or "locked".

    With "snapshot", they have finished under one, and with "nothing", there are none. `kind` is the
    `TENURE_BENCH_KIND` of all jobs.

    The extra `paced_us` is the CPU time per job at 50 jobs per second.
    """
    with deploy(library.of_kind(kind)) as deployment, ExitStack() as stack:
        deployment.start(20)
        if obstacle == "locked":
            deployment.enqueue(1, obstacle="holder")
        if obstacle == "snapshot":
            dump = stack.enter_context(psycopg.connect(deployment.store.url))
            dump.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            dump.execute("SELECT count(*) FROM pg_class")
            steps = -(-count // _SERIAL_JOBS) if kind else 1
            for _ in range(steps):
                deployment.enqueue(count // steps, min(count, _FILLING_TASKS))
                deployment.wait()
        elif obstacle != "nothing":
            deployment.enqueue(count, min(count, _FILLING_TASKS), obstacle=obstacle)
        deployment.wait()
        deployment.analyze()
        deployment.measure(count // 500)  # Statements are planned again after ANALYZE.
        sample, paced = deployment.measure(count // 50), deployment.measure(count // 600, pause=0.02)
        deployment.check()
    return attrs.evolve(sample, extra={"paced_us": 1e6 / (paced.rate("cpu") or 1)})


def start(types: int, library: Library, starts: int) -> Sample:
    """Measure the median wall time from launching a worker until it starts a job that is waiting."""
    seconds: list[float] = []
    for _ in range(starts):
        with deploy(library, types=types) as deployment:
            deployment.enqueue(1)
            deployment.producers[0].close()
            began = time.perf_counter()
            deployment.ask_worker("start")
            deployment.ask_worker("wait 1")
            seconds.append(time.perf_counter() - began)
    return Sample(1, statistics.median(seconds), None)


def idle(types: int, library: Library, seconds: int) -> Sample:
    """Measure a worker and its server after one job of each type has run."""
    with deploy(library, types=types) as deployment:
        deployment.start(types)
        deployment.producers[0].close()
        del deployment.watch.others[1:]
        time.sleep(seconds / 4)  # Polling slows down after the last job.
        with deployment.watch as watch:
            time.sleep(seconds)
        deployment.check()
    return Sample(1, watch.wall, watch.cpu, {"percent": watch.cpu / watch.wall * 100})


def growth(library: Library, jobs: int) -> Sample:
    """Run jobs from 16 producers, and find the peaks of the store's size and of one process's connections."""
    megabytes, connections = 0.0, 0
    with deploy(library) as deployment, ThreadPoolExecutor(1) as thread:
        deployment.start(320, 16)
        samples: list[Sample] = []
        for _ in range(10):
            running, is_done = thread.submit(deployment.measure, jobs // 10, 16), False
            while not is_done:
                is_done = bool(wait([running], timeout=1).done)
                megabytes = max(megabytes, _size(deployment.store) / 1e6)
                connections = max(connections, *map(_connections, deployment.watch.others))
            samples.append(running.result())
            _command.progress(f"    {sum(each.n for each in samples):,} jobs: at most {megabytes:.0f} MB")
        deployment.check()
    totals = (sum(getattr(each, field) for each in samples) for field in ("n", "wall", "cpu"))
    return Sample(*totals, {"megabytes": megabytes, "connections": connections})


def _size(store: Store) -> int:
    if store.is_postgres:
        return int(sql(store.url, _SIZE)[0][0])
    path = Path(store.url.removeprefix("sqlite:"))
    return path.stat().st_size + path.with_name(f"{path.name}-wal").stat().st_size


def _connections(pid: int) -> int:
    """Return the number of a process's TCP connections over IPv4."""
    sockets = {f"socket:[{line.split()[9]}]" for line in Path("/proc/net/tcp").read_text().splitlines()[1:]}
    count = 0
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(OSError):  # It has been closed.
            count += os.readlink(descriptor) in sockets
    return count
