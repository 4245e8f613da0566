"""`python -m benchmarks.jobs [--only KEY ...] [--baseline FOLDER]`: a no-op job in `App` and in other queues.

It compares the CPU time of clients and servers together, and needs Linux. See `README.md`.
"""

import os
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from typing import Final

import attrs

from benchmarks._common import _command
from benchmarks._common._harness import Results, Stopwatch, TimeSource, interleave
from benchmarks._common._results import Figure, document, table
from benchmarks.jobs._cases import cases
from benchmarks.jobs._operators import SHARES
from benchmarks.jobs._transactions import DRIVERS
from benchmarks.tubes._tables import ExtraRatio, ExtraValue

DESCRIPTIONS: Final = {
    "1": "one producer",
    "16": "16 producers in one process",
    "processes": "8 producer processes",
    "sync": "8 producer processes, with the blocking call",
    "backlog": "draining a backlog from 16 producers",
    "backlog_1": "draining a backlog from one producer",
    "paced": "50 jobs per second, of 20 types",
    "latency": "time from enqueue to start in an idle process",
}
TARGETS: Final = {
    "huey": {"1": 0.65, "16": 3, "processes": 0.3, "sync": 1, "backlog": 3.5, "paced": 0.4, "latency": 0.2},
    "pgqueuer": {"1": 1.8, "16": 6, "processes": 1.8, "sync": 2, "backlog": 1.5, "paced": 1.2, "latency": 1},
    "baseline": dict.fromkeys(DESCRIPTIONS.keys() - {"latency"}, 1),
}
STORES: Final = ("sqlite", "postgres")
OBSTACLES: Final = {
    "delayed": "behind 100,000 delayed jobs",
    "unserved": "behind 100,000 jobs that no process serves",
    "locked": "behind 100,000 jobs that wait for one lock key",
    "snapshot": "after 100,000 jobs under an open snapshot",
}
UNDER_SNAPSHOT: Final = {"one_lock": "with lock= and one key", "limited": "with global_concurrency"}
BULK: Final = (
    ("sqlite", "bulk_unique", "batches"),
    ("postgres", "bulk_unique", "batches"),
    ("postgres", "bulk_unique_connection", "batches in one transaction"),
)
"""The store, the workload and its description."""
KINDS: Final = {
    "process": ("with process=True / of a plain def job", "def", 2),
    "unique": ("with unique= / of a plain job", "plain", 2),
    "lock": ("with lock= and 100 keys / of a plain job", "plain", 2),
    "one_lock": ("with lock= and one key / of a plain job", "plain", None),
}
"""The description, the kind that it is compared with, and the target."""
OPERATIONS: Final = {
    "lookup": "one job by id",
    **{f"page_{state}": f"a page of {state} jobs" for state in SHARES},
    "page_all": "a page of one type's jobs",
    "retry": "retrying one job",
    "cancel": "cancelling one job",
}
RUN_ONCE: Final = ("idle_300", "million", "operate", "operate_tenth")


@attrs.frozen
class WorstCost(Figure):
    """The higher of the cost ratios of the two stores. `ours` and `theirs` name workloads."""

    def value(self, results: Results, by: TimeSource | None = None) -> float | None:
        """Return the higher median, or None if neither store was measured."""
        costs = (results.cost(f"{store}.{self.ours}", f"{store}.{self.theirs}", by or self.by) for store in STORES)
        return max(filter(None, costs), default=None)


def _versus(store: str, peer: str, workload: str) -> Figure:
    theirs = f"baseline_{store}" if peer == "baseline" else peer
    name, target = f"{store}_{workload}_vs_{peer}", TARGETS.get(peer, {}).get(workload)
    fields = name, DESCRIPTIONS[workload], f"{store}.{workload}", f"{theirs}.{workload}", target
    return ExtraRatio(*fields, key="latency_ms") if workload == "latency" else Figure(*fields)


def _at_scale(store: str) -> Iterator[Figure]:
    for obstacle, where in OBSTACLES.items():
        if obstacle != "snapshot" or store == "postgres":
            pair = f"{store}.behind_{obstacle}", f"{store}.behind_nothing"
            yield Figure(f"{store}_{obstacle}_cost", f"CPU time per job {where}", *pair, 1.3, "cost")
            yield ExtraRatio(f"{store}_{obstacle}_paced_cost", "the same at 50 per second", *pair, 1.3, key="paced_us")
    for kind, text in UNDER_SNAPSHOT.items() if store == "postgres" else ():
        pair = f"{store}.{kind}_behind_snapshot", f"{store}.{kind}_behind_nothing"
        description = f"CPU time per job {text}, after 50,000 under an open snapshot"
        yield Figure(f"{store}_snapshot_{kind}_cost", description, *pair, 2, "cost")
    pair = f"{store}.start_300", f"{store}.start_3"
    yield Figure(f"{store}_start_300_cost", "start time with 300 job types / with 3", *pair, 2, "cost", "wall")
    idle, million = f"{store}.idle_300", f"{store}.million"
    yield ExtraValue(f"{store}_idle_300", "percent of a core, idle with 300 job types", idle, "", 1, key="percent")
    yield ExtraValue(f"{store}_million_megabytes", "peak size over a million jobs", million, "", 450, key="megabytes")
    if store == "postgres":
        yield ExtraValue(f"{store}_million_connections", "peak of one process", million, "", 5, key="connections")


def _operated(store: str) -> Iterator[Figure]:
    pair = f"{store}.operate", f"{store}.operate_tenth"
    for key, text in OPERATIONS.items():
        yield ExtraRatio(f"{store}_operate_{key}_cost", f"{text}, among a million / 100,000", *pair, 2, key=f"{key}_us")
    text = "percent of a core for a dashboard and scrapes"
    yield ExtraValue(f"{store}_operate_percent", text, pair[0], "", 5, key="percent")
    text = "CPU seconds to search 100,000 failed jobs"
    yield ExtraValue(f"{store}_search_seconds", text, f"{store}.search", "", 10, key="seconds")


_TENFOLD: Final = "CPU time per job with 100,000 waiting / with 10,000"
_IN_TRANSACTION: Final = "CPU time of a transaction with one enqueue / with one ordinary insert"
FIGURES: Final = (
    *(_versus("sqlite", "huey", workload) for workload in DESCRIPTIONS),
    _versus("sqlite", "huey_1ms", "latency"),
    *(_versus("postgres", peer, one) for peer in ("pgqueuer", "procrastinate", "dramatiq") for one in DESCRIPTIONS),
    *(_versus(store, "baseline", one) for store in STORES for one in DESCRIPTIONS if one in TARGETS["baseline"]),
    *(
        Figure(
            f"{store}_{one}_cost_vs_baseline",
            f"CPU time of new unique keys in {text} / the baseline's",
            f"{store}.{one}",
            f"baseline_{store}.{one}",
            1.5,
            "cost",
        )
        for store, one, text in BULK
    ),
    *(
        Figure(f"{store}_backlog_10x_cost", _TENFOLD, f"{store}.backlog_100k", f"{store}.backlog_10k", None, "cost")
        for store in STORES
    ),
    WorstCost("backlog_10x_cost", "the higher of the two", "backlog_100k", "backlog_10k", 1.2, "cost"),
    *(
        Figure(
            f"{store}_{kind}_cost", f"CPU time {text}", f"{store}.kind_{kind}", f"{store}.kind_{plain}", most, "cost"
        )
        for store in STORES
        for kind, (text, plain, most) in KINDS.items()
    ),
    *(
        Figure(f"connection_{one}_cost", _IN_TRANSACTION, f"postgres.{one}_job", f"postgres.{one}_row", 1.5, "cost")
        for one in DRIVERS
    ),
    *(figure for store in STORES for figure in (*_at_scale(store), *_operated(store))),
)


def fsync_cost(count: int = 500) -> dict[str, float]:
    """Return the microseconds that a durable write of one page takes in `TMPDIR`. The ratios depend on them."""
    with tempfile.TemporaryFile(buffering=0) as file, Stopwatch() as watch:
        for _ in range(count):
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file.fileno())
    return {"wall": 1e6 * watch.wall / count, "cpu": 1e6 * watch.cpu / count}


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 1 if a case of Tenure fails, but 0 if it misses a target."""
    parser = _command.parser("jobs", "Measure jobs from enqueue to acknowledgment.", "one round of smaller cases")
    options, figures = _command.parse_with_baseline(parser, argv, FIGURES)
    baseline = options.baseline
    rounds, scale = options.rounds or (1 if options.quick else 3), options.scale or (0.5 if options.quick else 1.0)
    wanted = {name for one in figures for name in (one.ours, one.theirs)}
    wanted |= {f"{store}.{workload}" for store in STORES for workload in wanted}
    left_out: dict[str, str] = {}
    with ExitStack() as stack:
        found = cases(stack, wanted, scale=scale, baseline=baseline, quick=options.quick, left_out=left_out)
        results = interleave(
            [one for one in found if not one.name.endswith(RUN_ONCE)], rounds, progress=_command.progress
        )
        once = interleave([one for one in found if one.name.endswith(RUN_ONCE)], 1)
    results.samples |= once.samples
    results.failed |= once.failed
    latencies = {name: ms for name in results.samples if (ms := results.extra(name, "latency_ms")) is not None}
    print(table(results, (), left_out, figures))
    for name, milliseconds in latencies.items():
        print(f"{name}: {milliseconds:.1f} ms")
    fsync = fsync_cost()
    print(f"An fsync takes {fsync['wall']:.0f} µs, and {fsync['cpu']:.0f} µs of CPU time.")
    if options.json is not None:
        about = document(results, quick=options.quick, rounds=rounds, scale=scale, left_out=left_out, figures=figures)
        _command.write({**about, "latency_ms": latencies, "fsync_us": fsync}, options.json)
    return int(any(name.startswith(STORES) for name in results.failed))


if __name__ == "__main__":
    sys.exit(main())
