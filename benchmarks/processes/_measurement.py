"""What the programs of the two pools share. Their workers import it too, so it imports little."""

import os
import time
from collections.abc import Sequence

WORKERS = 4


def value_for(load: str) -> object:
    """Return the value that a call sends, and gets back."""
    if load != "array":
        return 1
    import numpy

    return numpy.arange(1_000_000, dtype=float)


def compute(number: int) -> int:
    """Use a millisecond of CPU time, as a small item of a batch does."""
    until = time.thread_time() + 0.001
    while time.thread_time() < until:
        pass
    return number


def limit_numpy_threads() -> None:
    """Keep the idle threads of NumPy from spinning, in this process and in the workers that it starts."""
    os.environ["OPENBLAS_NUM_THREADS"] = "1"


def read_clocks(workers: list[int]) -> tuple[float, float]:
    """Return the wall time, and the CPU time of this process and of the `workers`, in seconds. Needs Linux."""
    clocks = [time.CLOCK_PROCESS_CPUTIME_ID, *(~pid << 3 | 2 for pid in workers)]  # as `clock_getcpuclockid` does
    return time.perf_counter(), sum(map(time.clock_gettime, clocks))


def report(began: tuple[float, float], workers: list[int], servers: Sequence[int] = ()) -> None:
    """Print the times since `began`, and the mean memory of a worker, as JSON. The CPU time of `servers` counts too."""
    wall, cpu = (now - then for then, now in zip(began, read_clocks([*workers, *servers]), strict=True))
    import json

    print(json.dumps({"wall": wall, "cpu": cpu, "bytes_each": sum(map(_memory_of, workers)) / len(workers)}))


def _memory_of(pid: int) -> int:
    """Return the proportional set size in bytes, which divides each shared page among its processes."""
    with open(f"/proc/{pid}/smaps_rollup") as lines:
        return next(1024 * int(line.split()[1]) for line in lines if line.startswith("Pss:"))
