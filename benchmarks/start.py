"""`python -m benchmarks.start [--quick] [--json FILE]`: how long programs take to start, against `import trio`.

Every figure is a ratio of two cases that ran interleaved, the median over at least five rounds. See `README.md`.
"""

import functools
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from typing import Final

from benchmarks._common import _command
from benchmarks._common._harness import Case, Sample
from benchmarks._common._processes import ROOT, TENURE, with_bytecode_cache
from benchmarks._common._results import Figure

FIGURES: Final = (
    Figure("import_vs_trio", "import actors / import trio", "tenure.import", "raw.import_trio", 1.5, "cost"),
    Figure(
        "open_vs_trio",
        "import open_system and Actor / import trio",
        "tenure.import_all",
        "raw.import_trio",
        1.5,
        "cost",
    ),
    Figure("help_vs_trio", "tenure --help / import trio", "tenure.help", "raw.import_trio", 1.5, "cost"),
    Figure(
        "listen_vs_trio",
        "tenure tubes, until it listens / import trio",
        "tenure.listen",
        "raw.import_trio",
        1,
        "cost",
        by="wall",
    ),
)

TIMEOUT: Final = 60.0
"""Startup timeout in seconds."""

_PYTHON: Final = (sys.executable, "-c")


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    options = _command.parser("start", "Measure how long programs take to start.").parse_args(argv)
    return _command.measure(options, cases(), FIGURES)


def cases() -> list[Case]:
    """Return cases that each start one program repeatedly."""
    programs = {
        "raw.import_trio": (*_PYTHON, "import trio"),
        "tenure.import": (*_PYTHON, "import actors"),
        "tenure.import_all": (*_PYTHON, "from actors import Actor, Inbox, handles, open_system"),
        "tenure.help": (TENURE, "--help"),
    }
    each: dict[str, Callable[[], float]] = {name: functools.partial(_run, words) for name, words in programs.items()}
    each["tenure.listen"] = _listen
    return [Case(name, "start", 10, functools.partial(_repeat, once)) for name, once in each.items()]


def _repeat(once: Callable[[], float], n: int) -> Sample:
    """Run a program `n` times. CPU time is user time only."""
    began = time.perf_counter()
    cpu = sum(once() for _ in range(n))
    return Sample(n, time.perf_counter() - began, cpu)


def _run(command: Sequence[str]) -> float:
    """Run a program to completion and return its user CPU seconds."""
    child = subprocess.Popen(command, cwd=ROOT, env=with_bytecode_cache(), stdout=subprocess.DEVNULL)
    return _reap(child)


def _listen() -> float:
    """Start the tube server and kill it as soon as a client can connect."""
    with tempfile.TemporaryDirectory(prefix="tenure-") as place:
        address = f"{place}/socket"
        command = [TENURE, "tubes", "--in-memory", "-l", f"unix:{address}"]
        child = subprocess.Popen(command, cwd=ROOT, env=with_bytecode_cache())
        deadline = time.monotonic() + TIMEOUT
        with socket.socket(socket.AF_UNIX) as client:
            while client.connect_ex(address) and time.monotonic() < deadline:
                time.sleep(0.001)
        child.kill()
        return _reap(child)


def _reap(child: subprocess.Popen[bytes]) -> float:
    _, status, used = os.wait4(child.pid, 0)
    child.returncode = os.waitstatus_to_exitcode(status)
    return used.ru_utime


if __name__ == "__main__":
    sys.exit(main())
