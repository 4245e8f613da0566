"""`python -m benchmarks.processes [--quick] [--json FILE]`: `in_process` against `ProcessPoolExecutor`.

Each sample is a new program with a new pool. See `README.md`.
"""

import os
import sys
from collections.abc import Sequence
from functools import partial
from typing import Final

from benchmarks._common import _command
from benchmarks._common._harness import Case, Sample
from benchmarks._common._processes import run_once
from benchmarks._common._results import Figure

FIGURES: Final = (
    Figure("call_vs_executor", "a small call / ProcessPoolExecutor", "tenure.call", "executor.call", 0.8),
    Figure(
        "array_vs_executor", "an array of 8 MB and back / ProcessPoolExecutor", "tenure.array", "executor.array", 0.9
    ),
    Figure("map_vs_executor", "`Pool.map`, 1 ms for each item / `Executor.map`", "tenure.map", "executor.map", 0.75),
    Figure("start_vs_executor", "start four workers / ProcessPoolExecutor", "tenure.start", "executor.start", None),
    Figure(
        "start_vs_forkserver", "the same / the executor with `forkserver`", "tenure.start", "forkserver.start", None
    ),
    Figure("bytes_per_child", "memory of an idle child process", "tenure.start", "", None, "bytes"),
    Figure(
        "bytes_per_executor_worker", "memory of an idle worker of the executor", "executor.start", "", None, "bytes"
    ),
)

_CALLS: Final = {"start": 1, "call": 3000, "array": 30, "map": 2000}


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    options = _command.parser("processes", "Compare child processes with ProcessPoolExecutor.").parse_args(argv)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # An installed program has its bytecode cached.
    _, scale = _command.size(options)
    cases = [
        Case(f"{pool}.{load}", load, max(1, int(calls * scale)), partial(_run, pool, load), fixed=True)
        for load, calls in _CALLS.items()
        for pool in ("tenure", "executor")
    ]
    cases.append(
        Case("forkserver.start", "start", 1, partial(_run, "executor", "start", options=["forkserver"]), fixed=True)
    )
    return _command.measure(options, cases, FIGURES)


def _run(pool: str, load: str, n: int, options: Sequence[str] = ()) -> Sample:
    found = run_once([sys.executable, "-m", f"benchmarks.processes._{pool}_pool", load, str(n), *options], within=300)
    return Sample(n, found["wall"], found["cpu"], {"bytes_each": found["bytes_each"]})


if __name__ == "__main__":
    sys.exit(main())
