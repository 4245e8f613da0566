"""The worker loop of the peer scripts. It runs in the peer's environment, so it uses only the standard library.

    python pykka_peer.py            reads lines `CASE N` and answers each with one line of JSON
    python pykka_peer.py CASE N     runs one case

A case performs about `n` operations inside the given stopwatch, and returns the actual count if it differs.
"""

import gc
import json
import os
import signal
import socket
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import IO

#: As in benchmarks/_common/_trio_baseline.py: messages sent before the sender waits for the receiver to catch up.
BURST = 512


class Stopwatch:
    """A context manager that measures wall time and the CPU time of all threads."""

    def __init__(self) -> None:
        self.others: list[int] = []
        """Ids of additional processes whose CPU time is included. Linux only."""
        self.server: int | None = None
        """The ID of a forking server whose CPU time is included, with that of its children. Linux only."""
        self.extra: dict[str, float] = {}
        """Additional measurements."""

    def __enter__(self) -> Stopwatch:
        self._server_times = self._read_server_times()
        self.wall, self.cpu = -time.perf_counter(), -self._cpu_time()
        return self

    def __exit__(self, *_: object) -> None:
        self.cpu += self._cpu_time()
        self.wall += time.perf_counter()
        self.cpu += sum(seconds - self._server_times.get(pid, 0) for pid, seconds in self._read_server_times().items())

    def _cpu_time(self) -> float:
        return time.process_time() + sum(map(cpu_time_of, self.others))

    def _read_server_times(self) -> dict[int, float]:
        times: dict[int, float] = {}
        if self.server is not None:
            for entry in Path("/proc").glob("[0-9]*"):
                with suppress(OSError):  # the process has exited
                    pid, parent = int(entry.name), int((entry / "stat").read_bytes().rpartition(b")")[2].split()[1])
                    if self.server in (pid, parent):
                        times[pid] = cpu_time_of(pid)
        return times


def cpu_time_of(pid: int) -> float:
    """Read the kernel's clock of another process, as clock_getcpuclockid(3) gives it."""
    return time.clock_gettime((~pid << 3) | 2)


Case = Callable[[Stopwatch, int], "int | None"]


class Message:
    """A two-field message equivalent to the one in Tenure's cases."""

    __slots__ = ("amount", "label")

    def __init__(self, amount: int, label: str) -> None:
        self.amount = amount
        self.label = label


def goals(n: int) -> Iterator[int]:
    """Yield the cumulative message count after each burst, up to about `n`."""
    yield from range(BURST, max(1, round(n / BURST)) * BURST + 1, BURST)


def free_port() -> int:
    """Return a currently unused loopback port."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port


def main(version: str, cases: dict[str, Case], *, cpu: bool = True) -> None:
    """Run cases on request. Pass `cpu=False` if unmeasured processes do part of the work."""
    out = os.fdopen(os.dup(1), "w")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # lets a case clean up its subprocesses
    os.dup2(2, 1)  # keep library output out of the reply stream
    lines = [" ".join(sys.argv[1:])] if sys.argv[1:] else iter(sys.stdin.readline, "")
    for line in lines:
        _answer(out, version, cases, line.split(), cpu)


def _answer(out: IO[str], version: str, cases: dict[str, Case], words: list[str], cpu: bool) -> None:
    name, n = words[0], int(words[1])
    watch = Stopwatch()
    gc.collect()
    try:
        done = cases[name](watch, n)
        answer = {
            "case": name,
            "n": done or n,
            "wall": watch.wall,
            "cpu": watch.cpu if cpu else None,
            "extra": watch.extra,
            "version": version,
            "python": sys.version.split()[0],
        }
    except Exception as failure:
        answer = {"case": name, "error": f"{type(failure).__name__}: {failure}"}
    print(json.dumps(answer), file=out, flush=True)
