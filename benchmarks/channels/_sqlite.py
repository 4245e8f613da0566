"""Channels on `sqlite:` against huey's SQLite storage. Both fsync a job before its put returns."""

import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Final

from benchmarks._common._harness import Case, CaseFailed, Results, interleave
from benchmarks._common._processes import Worker
from benchmarks._common._results import Figure
from benchmarks._environments import Peer, ensure_environment
from benchmarks.channels._traffic import Traffic, WorkerPool

HUEY: Final = Peer("huey", "huey_peer.py", "huey>=3.6,<4", by="wall")

FIGURES: Final = (
    Figure("sqlite_vs_huey", "1 KiB on SQLite, 16 producers / huey", "sqlite.1K.p16", "huey.1K.p16", 3, by="wall"),
    Figure("sqlite_single_vs_huey", "1 KiB on SQLite, 1 producer / huey", "sqlite.1K.p1", "huey.1K.p1", 0, by="wall"),
)

# Family, producers, jobs per run, and seconds of pause before each put. A pause measures latency.
_WORKLOADS: Final = (("1K.p16", 16, 8000, 0.0), ("1K.p1", 1, 1000, 0.0), ("1K.alone", 1, 200, 0.005))


def measure(rounds: int, scale: float, left_out: dict[str, str], *, quick: bool) -> Results:
    """Run all workloads. If huey is unavailable, record why in `left_out` and measure only Tenure."""
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-sqlite-"))
        urls = [f"sqlite:{directory}/tenure.db", ""]  # no separate payload store
        cases = list(_cases("sqlite", urls, stack.enter_context(WorkerPool()), scale))
        try:
            if quick and not HUEY.ready():
                raise CaseFailed("not installed; run once without --quick")
            ensure_environment(HUEY)
        except CaseFailed as failure:
            left_out["huey"] = str(failure)
        else:
            workers = stack.enter_context(WorkerPool(lambda: Worker(HUEY.command())))
            cases += _cases("huey", [f"{directory}/huey.db"], workers, scale)
        return interleave(cases, 1 if quick else min(rounds, 5))


def _cases(name: str, urls: list[str], workers: WorkerPool, scale: float) -> Iterator[Case]:
    for family, producers, jobs, pause in _WORKLOADS:
        traffic = Traffic("channels", (), 1024, producers=producers, more={"urls": urls, "calls": 1, "pause": pause})
        yield traffic.case(workers, f"{name}.{family}", family, jobs * scale)
