"""Run one workload on one library, with fresh processes and an empty store."""

from __future__ import annotations

import statistics
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack
from typing import Any, Final

import attrs

from benchmarks._common._harness import CaseFailed, Sample
from benchmarks._common._processes import Worker
from benchmarks._peers._worker import Stopwatch
from tests._postgres import sql

ACK_TIME: Final = 0.3
"""Seconds after the last job that still count toward the CPU time, because libraries acknowledge in the background."""

_TIMEOUT: Final = 600.0


@attrs.frozen
class Library:
    """A script that follows `_peers/_jobs.py`. `open_store` yields the URL of an empty store in process `server`."""

    command: Sequence[str]
    open_store: Callable[[], AbstractContextManager[str]]
    server: int | None = None
    env: Mapping[str, str] | None = None


@attrs.frozen
class Workload:
    """Each of `processes` has `tasks` producers, which await each enqueue after a `pause` in seconds.

    With `is_backlog`, the worker starts after the last enqueue, and only its work is measured.
    """

    tasks: int = 1
    processes: int = 1
    pause: float = 0.0
    is_backlog: bool = False

    def run(self, library: Library, jobs: int) -> Sample:
        """Measure about `jobs` jobs. Raises `CaseFailed` unless each has run once and left the store."""
        with ExitStack() as stack:
            url = stack.enter_context(library.open_store())
            worker = stack.enter_context(Worker([*library.command, "worker", url], env=library.env))
            command = [*library.command, "producer", url]
            producers = [stack.enter_context(Worker(command, env=library.env)) for _ in range(self.processes)]
            watch = Stopwatch()
            watch.server, watch.others = library.server, [_ask(worker, "ready")["pid"]]
            if self.is_backlog:
                warm_up, jobs = 0, self._enqueue(producers, jobs, 0.0)
                if url.startswith("postgresql:"):
                    sql(url, "ANALYZE")
                producers[0].close()
            else:
                watch.others += [reply["pid"] for reply in _ask_all(producers, "ready")]
                _ask(worker, "start")
                # This opens connections and prepares statements.
                warm_up = self._enqueue(producers, 20 * self.tasks * self.processes, 0.0)
                _ask(worker, f"wait {warm_up}")
                time.sleep(ACK_TIME)
            with watch:
                if self.is_backlog:
                    _ask(worker, "start")
                else:
                    jobs = self._enqueue(producers, jobs, self.pause)
                _ask(worker, f"wait {warm_up + jobs}")
                time.sleep(ACK_TIME)
            counts = _ask(worker, "count")
        if (len(counts["latencies"]), counts["unfinished"]) != (warm_up + jobs, 0):
            ran, left = len(counts["latencies"]), counts["unfinished"]
            raise CaseFailed(f"expected {warm_up + jobs} runs and no unfinished job (got {ran} and {left})")
        latency = statistics.median(counts["latencies"][warm_up:])
        return Sample(jobs, watch.wall - ACK_TIME, watch.cpu, {"latency_ms": latency * 1e3} if self.pause else {})

    def _enqueue(self, producers: Sequence[Worker], jobs: int, pause: float) -> int:
        """Enqueue about `jobs` jobs, and return their number."""
        each = max(1, jobs // (self.tasks * self.processes)) * self.tasks
        _ask_all(producers, f"enqueue {each} {self.tasks} {pause}")
        return each * self.processes


def _ask(process: Worker, line: str) -> dict[str, Any]:
    return process.ask(line, within=_TIMEOUT)


def _ask_all(processes: Sequence[Worker], line: str) -> list[dict[str, Any]]:
    with ThreadPoolExecutor(len(processes)) as threads:
        return list(threads.map(lambda process: _ask(process, line), processes))
