"""`python -m benchmarks.entities [--only KEY ...] [--baseline FOLDER]`: a durable counter in Tenure and in casty.

It compares the CPU time of client and database together, and needs Linux. See `README.md`.
"""

import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from typing import Final

from benchmarks._common import _command
from benchmarks._common._harness import interleave
from benchmarks._common._results import Figure, document, table
from benchmarks._peers._counter import WORKFLOWS, WORKLOADS
from benchmarks.entities._cases import latency_cases, run_fresh, throughput_cases
from benchmarks.tubes._tables import ExtraRatio, ExtraValue

FRESH_CASES: Final = {
    "tenure.keys_1x": ("memory", 100_000),
    "tenure.keys_10x": ("memory", 1_000_000),
    "tenure.churn": ("churn", 100_000),
    "tenure.churn_tuned": ("churn_tuned", 100_000),
    "tenure.churn_16": ("churn_16", 100_000),
}
"""The cases that run once in a new process, with their keys. With `--quick`, all still exceed `max_active`."""


def _versus_casty(workload: str, description: str, target: float | None = None) -> Figure:
    theirs = f"casty.{workload.removesuffix('_ids')}"  # casty has no request IDs.
    return Figure(f"{workload}_vs_casty", description, f"tenure.{workload}", theirs, target)


def _latencies(store: str) -> Iterator[Figure]:
    for name, text, target in (
        ("topic_1000", "ms from a turn to 1,000 subscribers in two processes", 20),
        ("step", "ms from a turn that enqueues a job to its JobEnded", None),
        ("outside", "ms for send_sync without a running app", None),
    ):
        yield ExtraValue(f"{store}_{name}_ms", text, f"latency.{store}_{name}", "", target, key="latency_ms")
        case, ratio = f"latency.{store}_{name}", f"{text} / the baseline's"
        yield ExtraRatio(f"{store}_{name}_ms_vs_baseline", ratio, case, f"baseline_{case}", 1.1, key="latency_ms")
    text, cases = "database work with 1,000 subscribers / with 2", f"latency.{store}_topic"
    yield ExtraRatio(f"{store}_topic_work", text, f"{cases}_1000", f"{cases}_2", 1.2, key="database_work")


_TUNED: Final = ("tenure.churn_tuned", "", None)

FIGURES: Final = (
    _versus_casty("sqlite_256", "writes to 256 keys, SQLite", 5),
    _versus_casty("postgres_256", "writes to 256 keys, PostgreSQL", 5),
    _versus_casty("hot_key", "writes by 256 callers to one key, SQLite", 5),
    _versus_casty("single", "writes by one caller, SQLite", 0.9),
    _versus_casty("postgres_single", "writes by one caller, PostgreSQL"),
    _versus_casty("sqlite_256_ids", "256 keys with request IDs, SQLite"),
    _versus_casty("postgres_256_ids", "256 keys with request IDs, PostgreSQL"),
    _versus_casty("single_ids", "one caller with request IDs, SQLite", 0.6),
    _versus_casty("read_256", "reads of 256 keys, fenced / unfenced, SQLite"),
    _versus_casty("read_single", "reads by one caller, fenced / unfenced, SQLite"),
    ExtraRatio(
        "memory_10x_keys",
        "peak memory with ten times the keys",
        "tenure.keys_10x",
        "tenure.keys_1x",
        1.2,
        key="peak_bytes",
    ),
    ExtraValue("churn_gc_share", "share of CPU time in garbage collection", "tenure.churn", "", 0.2, key="gc_share"),
    ExtraValue("churn_16_gc_share", "the same with 16 callers", "tenure.churn_16", "", None, key="gc_share"),
    ExtraValue("churn_gc_pause", "longest collection (CPU seconds)", "tenure.churn", "", None, key="longest_pause"),
    ExtraValue("churn_tuned_gc_share", "the share with a higher threshold", *_TUNED, key="gc_share"),
    ExtraValue("churn_tuned_gc_pause", "its longest collection", *_TUNED, key="longest_pause"),
    Figure("churn_tuned_cost", "its CPU time / the default's", "tenure.churn_tuned", "tenure.churn", None, "cost"),
    ExtraRatio(
        "churn_tuned_memory",
        "its peak memory / the default's",
        "tenure.churn_tuned",
        "tenure.churn",
        None,
        key="peak_bytes",
    ),
    *_latencies("sqlite"),
    *_latencies("postgres"),
    *(
        Figure(
            f"{name}_cost_vs_baseline", "CPU time / the baseline's", f"tenure.{name}", f"baseline.{name}", 1.1, "cost"
        )
        for name in WORKLOADS | WORKFLOWS
    ),
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    parser = _command.parser("entities", "Measure durable entities against casty.")
    options, figures = _command.parse_with_baseline(parser, argv, FIGURES)
    rounds, scale = _command.size(options)
    names = {name for figure in figures for name in (figure.ours, figure.theirs)}
    left_out: dict[str, str] = {}
    with ExitStack() as stack:
        cases = throughput_cases(stack, names, quick=options.quick, baseline=options.baseline, left_out=left_out)
        cases += latency_cases(stack, names, options.baseline, left_out)
        results = interleave(cases, rounds, scale=scale, progress=_command.progress)
    peaks: dict[int, float] = {}
    for name, (case, full_size) in FRESH_CASES.items():
        if name in names:
            keys = max(1, round(full_size * scale))
            _command.progress(f"{case} with {keys:,} keys")
            results.samples[name] = [sample := run_fresh(case, keys)]
            if case == "memory":
                peaks[keys] = sample.extra["peak_bytes"]

    print(table(results, (), left_out, figures))
    for keys, peak in peaks.items():
        print(f"Peak memory with {keys:,} keys: {peak / 2**20:.0f} MiB")
    if options.json is not None:
        found = document(results, quick=options.quick, rounds=rounds, scale=scale, left_out=left_out, figures=figures)
        _command.write({**found, "peak_bytes": peaks}, options.json)
    return 0


if __name__ == "__main__":
    sys.exit(main())
