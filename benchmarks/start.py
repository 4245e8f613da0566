"""`python -m benchmarks.start [--quick] [--json FILE]`: how long programs take to start, against `import trio`.

Every figure is a ratio of two cases that ran interleaved, the median over at least five rounds. See `README.md`.
"""

from __future__ import annotations

import functools
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from benchmarks._common import _command
from benchmarks._common._harness import Case, Sample
from benchmarks._common._processes import ROOT
from benchmarks._common._results import Figure

FIGURES: Final = (
    Figure("import_vs_trio", "import actors / import trio", "tenure.import", "raw.import_trio", 1.5, "cost"),
    Figure(
        "open_vs_trio",
        "import what opens a system and runs an actor / import trio",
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

WITHIN: Final = 60.0
"""Seconds for a program to do what it is started for."""

_PYTHON: Final = (sys.executable, "-c")
_TENURE: Final = str(Path(sys.executable).with_name("tenure"))


def main(argv: Sequence[str] | None = None) -> int:
    """Measure, print the table, write the JSON; the status is 0 whatever the figures are."""
    options = _command.parser("start", "Measure how long programs take to start.").parse_args(argv)
    return _command.measure(options, cases(), FIGURES)


def cases() -> list[Case]:
    """Each starts a program many times, one after the other."""
    programs = {
        "raw.import_trio": (*_PYTHON, "import trio"),
        "tenure.import": (*_PYTHON, "import actors"),
        "tenure.import_all": (*_PYTHON, "from actors import Actor, Inbox, handles, open_system"),
        "tenure.help": (_TENURE, "--help"),
    }
    each: dict[str, Callable[[], float]] = {name: functools.partial(_run, words) for name, words in programs.items()}
    each["tenure.listen"] = _listen
    return [Case(name, "start", 10, functools.partial(_many, once)) for name, once in each.items()]


def _many(once: Callable[[], float], n: int) -> Sample:
    """The CPU time is what the programs themselves have taken, without the kernel's."""
    began = time.perf_counter()
    cpu = sum(once() for _ in range(n))
    return Sample(n, time.perf_counter() - began, cpu)


def _run(command: Sequence[str]) -> float:
    """Run a program to its end. The seconds of CPU time that it took."""
    child = subprocess.Popen(command, cwd=ROOT, env=_environment(), stdout=subprocess.DEVNULL)
    return _reap(child)


def _listen() -> float:
    """Start the tube server, and end it when a client can connect."""
    with tempfile.TemporaryDirectory(prefix="tenure-") as place:
        address = f"{place}/socket"
        child = subprocess.Popen([_TENURE, "tubes", "-l", f"unix:{address}"], cwd=ROOT, env=_environment())
        given_up = time.monotonic() + WITHIN
        with socket.socket(socket.AF_UNIX) as client:
            while client.connect_ex(address) and time.monotonic() < given_up:
                time.sleep(0.001)
        child.kill()
        return _reap(child)


def _environment() -> dict[str, str]:
    """Programs that are installed do not compile their modules each time."""
    return {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}


def _reap(child: subprocess.Popen[bytes]) -> float:
    _, status, used = os.wait4(child.pid, 0)
    child.returncode = os.waitstatus_to_exitcode(status)
    return used.ru_utime


if __name__ == "__main__":
    sys.exit(main())
