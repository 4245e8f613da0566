"""Drive traffic between producer and consumer processes."""

import json
import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack
from itertools import count
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final

import attrs

from benchmarks._common._harness import Case, CaseFailed, Sample
from benchmarks._common._processes import Worker
from benchmarks.channels._servers import Server
from benchmarks.leases._server import child

TIMEOUT: Final = 120.0
"""Timeout in seconds for worker replies and message delivery."""

_POLL_INTERVAL: Final = 0.02
_channels: Final[Iterator[int]] = count(1)


class WorkerPool(AbstractContextManager["WorkerPool", None]):
    """A pool of producer and consumer processes that is reused across rounds."""

    def __init__(self, make: Callable[[], Worker] = lambda: child("channels._worker")) -> None:
        self._make = make
        self._stack = ExitStack()
        self._workers: dict[str, list[Worker]] = {"producer": [], "consumer": []}

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def workers(self, role: str, number: int) -> list[Worker]:
        """Return `number` workers for `role`, creating them as needed."""
        there = self._workers[role]
        while len(there) < number:
            there.append(self._stack.enter_context(self._make()))
        return there[:number]


def send_command(worker: Worker, do: str, **more: object) -> dict[str, Any]:
    """Send a command and return the reply. Raises `CaseFailed` if the worker reports an error."""
    answer = worker.ask(json.dumps({"do": do, **more}), within=TIMEOUT)
    if "error" in answer:
        worker.close()
        raise CaseFailed(str(answer["error"]))
    return answer


def send_command_to_all(
    threads: ThreadPoolExecutor, workers: Sequence[Worker], do: str, more: Mapping[str, object]
) -> list[dict[str, Any]]:
    """Send a command to several workers concurrently."""

    def ask(worker: Worker) -> dict[str, Any]:
        return send_command(worker, do, **more)

    return list(threads.map(ask, workers))


def new_channel() -> str:
    """Return a unique channel name."""
    return f"bench-{os.getpid()}-{next(_channels)}"


@attrs.frozen
class Traffic:
    """A workload. Its producers and consumers are divided evenly among their processes."""

    engine: str
    servers: Sequence[Server]
    size: int
    batch: int = 1
    producers: int = 1
    consumers: int = 1
    processes: tuple[int, int] = (1, 1)
    more: Mapping[str, object] = MappingProxyType({})
    """Additional `Job` fields."""

    def case(self, pool: WorkerPool, name: str, family: str, n: float) -> Case:
        """Return a case of about `n` messages in whole batches. Each run opens new clients, so there is no warm-up."""
        least = self.batch * self.producers
        whole = max(1, round(n / least)) * least
        return Case(name, family, whole, lambda wanted: self.run(pool, n=wanted), optional=True, fixed=True)

    def run(self, pool: WorkerPool, **goal: float) -> Sample:
        """Put `n` messages, or put for `seconds`, and wait until all are received."""
        puts, takes = self.processes
        producers, consumers = pool.workers("producer", puts), pool.workers("consumer", takes)
        if "n" in goal:
            goal["n"] = goal["n"] // puts
        try:
            with ThreadPoolExecutor(puts + takes) as threads:
                return self._run(threads, producers, consumers, goal)
        except CaseFailed:
            for worker in (*producers, *consumers):  # leftover traffic would disturb the next case
                worker.close()
            raise

    def _run(
        self,
        threads: ThreadPoolExecutor,
        producers: Sequence[Worker],
        consumers: Sequence[Worker],
        goal: Mapping[str, float],
    ) -> Sample:
        self._open(threads, producers, consumers)
        before = self._servers_cpu()
        put = send_command_to_all(threads, producers, "put", goal)
        got = self._wait_for_delivery(sum(int(answer["n"]) for answer in put), consumers, threads)
        after = self._servers_cpu()
        send_command_to_all(threads, [*producers, *consumers], "close", {})
        return _sample(put, got, None if before is None or after is None else after - before)

    def _servers_cpu(self) -> float | None:
        """Return the servers' total CPU seconds, or None without /proc."""
        seconds = 0.0
        for server in self.servers:
            try:
                words = Path(f"/proc/{server.pid}/stat").read_text().rpartition(")")[2].split()
            except OSError:
                return None
            seconds += (int(words[11]) + int(words[12])) / os.sysconf("SC_CLK_TCK")
        return seconds

    def _open(self, threads: ThreadPoolExecutor, producers: Sequence[Worker], consumers: Sequence[Worker]) -> None:
        urls = [server.url for server in self.servers]
        job = {"engine": self.engine, "urls": urls, "channel": new_channel(), "size": self.size, "batch": self.batch}
        for role, members, workers in (
            ("consumer", self.consumers, consumers),
            ("producer", self.producers, producers),
        ):
            more = {"role": role, "members": members // len(workers), **job, **self.more}
            send_command_to_all(threads, workers, "open", more)

    @staticmethod
    def _wait_for_delivery(n: int, consumers: Sequence[Worker], threads: ThreadPoolExecutor) -> list[dict[str, Any]]:
        end = time.monotonic() + TIMEOUT
        while True:
            got = send_command_to_all(threads, consumers, "got", {})
            there = sum(answer["n"] for answer in got)
            if there >= n:
                return got
            if time.monotonic() > end:
                raise CaseFailed(f"{there} of {n} messages arrived within {TIMEOUT:g} s")
            time.sleep(_POLL_INTERVAL)


def _sample(put: Sequence[dict[str, Any]], got: Sequence[dict[str, Any]], servers: float | None) -> Sample:
    """Build a sample from the first put to the last ack. `extra` has the clients' CPU time without the servers'."""
    n = sum(answer["n"] for answer in put)
    both = [*put, *got]
    clients = sum(answer["cpu"] for answer in both)
    extra = {
        "put_p50": max(answer["p50"] for answer in put),
        "put_p99": max(answer["p99"] for answer in put),
        "p50": max(answer["p50"] for answer in got),
        "p99": max(answer["p99"] for answer in got),
        "cpu": clients / max(1, n),
        "silent": sum(answer["silent"] for answer in both),
        "failed": sum(answer["failed"] for answer in both),
        "twice": sum(answer["n"] for answer in got) - n,
    }
    wall = max(answer["last"] for answer in got) - min(answer["first"] for answer in put)
    return Sample(n, wall, None if servers is None else clients + servers, extra)
