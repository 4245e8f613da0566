"""The fresh processes and the empty store of one run."""

import os
import sqlite3
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from typing import Any, Final, NamedTuple

import attrs

from benchmarks._common._harness import CaseFailed, Sample
from benchmarks._common._processes import Worker
from benchmarks._environments import CACHE
from benchmarks._peers._worker import Stopwatch
from tests._postgres import sql

ACK_TIME: Final = 0.3
"""Seconds after the last job that still count toward the CPU time, because libraries acknowledge in the background."""

_TIMEOUT: Final = 600.0


class Store(NamedTuple):
    """An empty store, and the id of its server's process."""

    url: str
    server: int | None = None

    @property
    def is_postgres(self) -> bool:
        return self.url.startswith("postgresql:")


@attrs.frozen
class Library:
    """A script that follows `_peers/_jobs.py`, with additional environment variables."""

    command: Sequence[str]
    open_store: Callable[[], AbstractContextManager[Store]]
    variables: Mapping[str, str] = attrs.Factory(dict)

    def of_kind(self, kind: str) -> Library:
        """Return Tenure's script with a `TENURE_BENCH_KIND`."""
        return attrs.evolve(self, variables={**self.variables, "TENURE_BENCH_KIND": kind})


class Deployment:
    """One worker and its producers. Each process starts when it is first asked something."""

    def __init__(self, stack: ExitStack, library: Library, producers: Sequence[str], types: int) -> None:
        self.store = stack.enter_context(library.open_store())
        # Without cached bytecode, compiling would count as the work of a process that starts.
        bytecode = {"PYTHONDONTWRITEBYTECODE": "", "PYTHONPYCACHEPREFIX": str(CACHE / "bytecode")}
        env = {**os.environ, **bytecode, **library.variables, "TENURE_BENCH_TYPES": str(types)}
        self.worker, *self.producers = (
            stack.enter_context(Worker([*library.command, role, self.store.url], env=env))
            for role in ("worker", *producers)
        )
        self.watch = Stopwatch()
        self.watch.server = self.store.server
        self._enqueued = self._obstacles = 0

    def ask_worker(self, line: str) -> dict[str, Any]:
        return self.worker.ask(line, within=_TIMEOUT)

    def ask_producers(self, line: str) -> list[dict[str, Any]]:
        with ThreadPoolExecutor(len(self.producers)) as threads:
            return list(threads.map(lambda process: process.ask(line, within=_TIMEOUT), self.producers))

    def start(self, jobs: int, tasks: int = 1) -> None:
        """Start all processes, and run some jobs to open connections and prepare statements."""
        self.watch.others = [self.ask_worker("install")["pid"], *(each["pid"] for each in self.ask_producers("ready"))]
        self.ask_worker("start")
        self.enqueue(jobs, tasks)
        self.wait()

    def enqueue(self, jobs: int, tasks: int = 1, pause: float = 0.0, obstacle: str = "") -> int:
        """Enqueue about `jobs` jobs from `tasks` tasks in each producer, and return their number."""
        each = max(1, jobs // (tasks * len(self.producers))) * tasks
        self.ask_producers(f"enqueue {each} {tasks} {pause} {obstacle}")
        jobs = each * len(self.producers)
        if obstacle:
            self._obstacles += jobs
        else:
            self._enqueued += jobs
        return jobs

    def wait(self) -> None:
        """Wait until all jobs have run and are acknowledged."""
        self.ask_worker(f"wait {self._enqueued}")
        time.sleep(ACK_TIME)

    def measure(self, jobs: int, tasks: int = 1, pause: float = 0.0) -> Sample:
        """Enqueue and run about `jobs` jobs."""
        with self.watch:
            jobs = self.enqueue(jobs, tasks, pause)
            self.wait()
        return Sample(jobs, self.watch.wall - ACK_TIME, self.watch.cpu)

    def analyze(self) -> None:
        """Update PostgreSQL's statistics, as autovacuum would."""
        if self.store.is_postgres:
            sql(self.store.url, "ANALYZE")

    def stored_jobs(self) -> int:
        """Return the number of rows in the job table."""
        query = "SELECT count(*) FROM tenure_jobs"
        if self.store.is_postgres:
            return int(sql(self.store.url, query)[0][0])
        with closing(sqlite3.connect(self.store.url.removeprefix("sqlite:"))) as connection:
            return int(connection.execute(query).fetchone()[0])

    def check(self, last: int = 1) -> float:
        """Return the median latency of the `last` jobs. Raises `CaseFailed` unless each job ran once and finished."""
        counts = self.ask_worker(f"count {last}")
        found, expected = (counts["runs"], counts["unfinished"]), (self._enqueued, self._obstacles)
        if found != expected:
            raise CaseFailed(f"expected {expected[0]} runs and {expected[1]} unfinished jobs (got {found})")
        return float(counts["latency"])


@contextmanager
def deploy(library: Library, producers: Sequence[str] = ("producer",), types: int = 1) -> Iterator[Deployment]:
    """Open a store for a worker and for producers with these roles, which all have `types` job types."""
    with ExitStack() as stack:
        yield Deployment(stack, library, producers, types)
