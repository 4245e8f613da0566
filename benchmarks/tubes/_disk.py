"""Raw disk baseline: one write and one fdatasync per group of records."""

import os
import tempfile
from typing import Final

from benchmarks._common._harness import Case, Sample, Stopwatch
from benchmarks.tubes._server import STORE

GROUP: Final = 16
"""Records per sync, one for each client."""

_RECORD_SIZE: Final = 200  # bytes: a 100-byte job plus metadata
_FILE_SIZE: Final = 10 * 1024 * 1024  # preallocated, so that syncs need no metadata update


def groups(n: int) -> Sample:
    """Write `n` records in whole groups, each followed by `fdatasync`."""
    times, watch, group = max(1, n // GROUP), Stopwatch(), b"r" * (_RECORD_SIZE * GROUP)
    STORE.mkdir(exist_ok=True)
    with tempfile.TemporaryFile(dir=STORE, buffering=0) as file:
        file.write(bytes(_FILE_SIZE))
        os.fsync(file.fileno())
        with watch:
            for number in range(times):
                os.pwrite(file.fileno(), group, number * len(group) % (_FILE_SIZE - len(group)))
                os.fdatasync(file.fileno())
    return Sample(times * GROUP, watch.wall, watch.cpu)


def case(name: str, family: str, n: int) -> Case:
    """Return the baseline as a case."""
    return Case(name, family, n, groups)
