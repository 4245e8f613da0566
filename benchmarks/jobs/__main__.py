"""`python -m benchmarks.jobs [--quick] [--only KEY ...] [--json FILE]`: a no-op job in `App` and in other queues.

It compares the CPU time of clients and servers together, and needs Linux. See `README.md`.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Final

import attrs

from benchmarks._common import _command
from benchmarks._common._harness import Results, TimeSource, interleave
from benchmarks._common._results import Figure, document, table
from benchmarks.jobs._cases import cases
from benchmarks.tubes._tables import ExtraRatio

DESCRIPTIONS: Final = {
    "1": "one producer",
    "16": "16 producers in one process",
    "processes": "8 producer processes",
    "backlog": "draining a backlog from 16 producers",
    "backlog_1": "draining a backlog from one producer",
    "latency": "time from enqueue to start in an idle process",
}
TARGETS: Final = {
    "sqlite_1_vs_huey": 0.4,
    "sqlite_16_vs_huey": 3,
    "sqlite_latency_vs_huey": 0.4,
    "postgres_1_vs_pgqueuer": 1,
    "postgres_16_vs_pgqueuer": 6,
    "postgres_processes_vs_pgqueuer": 0.6,
    "postgres_backlog_vs_pgqueuer": 1,
}
STORES: Final = ("sqlite", "postgres")


@attrs.frozen
class WorstCost(Figure):
    """The higher of the cost ratios of the two stores. `ours` and `theirs` name workloads."""

    def value(self, results: Results, by: TimeSource | None = None) -> float | None:
        """Return the higher median, or None if neither store was measured."""
        costs = (results.cost(f"{store}.{self.ours}", f"{store}.{self.theirs}", by or self.by) for store in STORES)
        return max(filter(None, costs), default=None)


def _versus(store: str, peer: str, workload: str) -> Figure:
    name = f"{store}_{workload}_vs_{peer}"
    fields = name, DESCRIPTIONS[workload], f"{store}.{workload}", f"{peer}.{workload}", TARGETS.get(name)
    return ExtraRatio(*fields, key="latency_ms") if workload == "latency" else Figure(*fields)


_TENFOLD: Final = "CPU time per job with 100,000 waiting / with 10,000"
FIGURES: Final = (
    *(_versus("sqlite", "huey", workload) for workload in DESCRIPTIONS),
    _versus("sqlite", "huey_1ms", "latency"),
    *(_versus("postgres", peer, one) for peer in ("pgqueuer", "procrastinate", "dramatiq") for one in DESCRIPTIONS),
    *(
        Figure(f"{store}_backlog_10x_cost", _TENFOLD, f"{store}.backlog_100k", f"{store}.backlog_10k", None, "cost")
        for store in STORES
    ),
    WorstCost("backlog_10x_cost", "the higher of the two", "backlog_100k", "backlog_10k", 1.2, "cost"),
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    parser = _command.parser("jobs", "Measure jobs from enqueue to acknowledgment.", "one round of smaller cases")
    options, figures = _command.parse_figures(parser, argv, FIGURES)
    rounds, scale = options.rounds or (1 if options.quick else 3), options.scale or (0.5 if options.quick else 1.0)
    wanted = {name for one in figures for name in (one.ours, one.theirs)}
    wanted |= {f"{store}.{workload}" for store in STORES for workload in wanted}
    left_out: dict[str, str] = {}
    with ExitStack() as stack:
        found = cases(stack, wanted, quick=options.quick, left_out=left_out)
        scaled = [attrs.evolve(case, n=max(1, round(case.n * scale))) for case in found]
        results = interleave(scaled, rounds, progress=_command.progress)
    latencies = {name: ms for name in results.samples if (ms := results.extra(name, "latency_ms")) is not None}
    print(table(results, (), left_out, figures))
    for name, milliseconds in latencies.items():
        print(f"{name}: {milliseconds:.1f} ms")
    if options.json is not None:
        about = document(results, quick=options.quick, rounds=rounds, scale=scale, left_out=left_out, figures=figures)
        _command.write({**about, "latency_ms": latencies}, options.json)
    return 0


if __name__ == "__main__":
    sys.exit(main())
