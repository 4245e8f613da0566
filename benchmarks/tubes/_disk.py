"""What the disk does by itself: groups of records, each written by one call and made durable."""

from __future__ import annotations

import os
import tempfile
from typing import Final

from benchmarks._common._harness import Case, Sample, Watch
from benchmarks.tubes._server import STORE

GROUP: Final = 16
"""Records that are made durable together: one of each client."""

_RECORD: Final = 200  # bytes: a job of 100, and what is noted of it
_ROOM: Final = 10 * 1024 * 1024  # bytes, written beforehand, so that only data have to reach the disk


def groups(n: int) -> Sample:
    """Write `n` records in whole groups, each followed by `fdatasync`."""
    times, watch, group = max(1, n // GROUP), Watch(), b"r" * (_RECORD * GROUP)
    STORE.mkdir(exist_ok=True)
    with tempfile.TemporaryFile(dir=STORE, buffering=0) as file:
        file.write(bytes(_ROOM))
        os.fsync(file.fileno())
        with watch:
            for number in range(times):
                os.pwrite(file.fileno(), group, number * len(group) % (_ROOM - len(group)))
                os.fdatasync(file.fileno())
    return Sample(times * GROUP, watch.wall, watch.cpu)


def case(name: str, family: str, n: int) -> Case:
    """It as a case."""
    return Case(name, family, n, groups)
