"""`python -m benchmarks.tubes [--quick] [--json FILE]`: `tenure tubes` against beanstalkd, with the same clients.

Measures server CPU time (Linux only). A Trio echo server and raw disk writes are further baselines. See `README.md`.
"""

import sys
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Final

from benchmarks._common import _command
from benchmarks._common._harness import interleave
from benchmarks._common._results import Figure, document, table
from benchmarks.tubes import _cases
from benchmarks.tubes._tables import ExtraRatio, ExtraValue, busy_clients, cost_lines, costs

FIGURES: Final = (
    Figure(
        "sequential",
        "commands of one client, one at a time / beanstalkd",
        "tenure.sequential",
        "beanstalkd.sequential",
        0.45,
    ),
    Figure(
        "sequential_vs_echo",
        "sequential commands / Trio echo server",
        "tenure.sequential",
        "trio.sequential",
        0.85,
    ),
    Figure(
        "clients_16", "16 clients without pipelining / beanstalkd", "tenure.concurrent", "beanstalkd.concurrent", 0.8
    ),
    Figure("pipelined_16", "one client, pipeline depth 16", "tenure.pipelined", "beanstalkd.pipelined", 1.5),
    Figure("clients_16x16", "16 clients, pipeline depth 16", "tenure.clients", "beanstalkd.clients", 1),
    Figure(
        "four_processes",
        "two owner and two frontend processes / one process",
        "processes.clients",
        "tenure.clients",
        1,
        by="wall",
    ),
    Figure(
        "logged_sequential",
        "one client, with a log and an fsync within 50 ms / beanstalkd",
        "tenure.logged",
        "beanstalkd.logged",
        0.45,
    ),
    Figure(
        "logged_16",
        "16 clients, with a log and an fsync within 50 ms / beanstalkd",
        "tenure.logged16",
        "beanstalkd.logged16",
        0.7,
    ),
    Figure(
        "synced_16",
        "16 clients, fsync before every reply / beanstalkd",
        "tenure.synced",
        "beanstalkd.synced",
        2,
        by="wall",
    ),
    Figure(
        "synced_16_vs_disk",
        "the same load / raw disk, 16 records per fsync",
        "tenure.synced",
        "disk.synced",
        1,
        by="wall",
    ),
    ExtraRatio(
        "bytes_per_job", "resident memory of a ready job of 100 bytes / beanstalkd", "tenure.kept", "beanstalkd.kept", 3
    ),
    ExtraRatio(
        "bytes_after_restart", "the same after replaying the log", "tenure.replayed", "beanstalkd.replayed", 1.7
    ),
    ExtraValue(
        "bytes_per_connection", "resident memory of a client blocked in reserve", "tenure.connected", "", 10_000
    ),
    ExtraValue(
        "compaction_stall_ms", "slowest reply during log compaction", "tenure.compacting", "", 50, key="stall_ms"
    ),
    Figure(
        "idle_1000_vs_10",
        "cost per job with 1,000 waiting clients / with 10",
        "tenure.many_idle",
        "tenure.few_idle",
        1.2,
        "cost",
    ),
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    options = _command.parser("tubes", "Measure the tube server against beanstalkd.").parse_args(argv)
    rounds, scale = _command.size(options)
    with ExitStack() as stack:
        many = _cases.MANY if options.scale is None else 2 * _cases.FEW
        results = interleave(_cases.cases(stack, many), rounds, scale=scale, progress=_command.progress)
        _command.progress("memory and compaction")
        connections = max(100, int(_cases.CONNECTIONS * (options.scale or 1)))
        more = interleave(_cases.capacity(stack, scale, connections), 1 if options.quick else 3)
    results.samples |= more.samples
    results.failed |= more.failed

    found = costs(results)
    figures = document(results, quick=options.quick, rounds=rounds, scale=scale, left_out={}, figures=FIGURES)
    figures["costs"], figures["busy_clients"] = found, busy_clients(found)
    print("\n".join([table(results, (), {}, FIGURES), *cost_lines(found)]))
    if options.json is not None:
        _command.write(figures, options.json)
    return 0


if __name__ == "__main__":
    sys.exit(main())
