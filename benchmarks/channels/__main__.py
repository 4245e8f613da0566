"""`python -m benchmarks.channels [--quick] [--json FILE]`: channel throughput, latency and failover.

Compares with Trio memory channels, `multiprocessing.Queue`, Redis Streams and NATS JetStream. It starts its own
servers, and skips cases whose server is not installed. See `README.md`.
"""

import argparse
import gc
import logging
import sys
from collections.abc import Callable, Generator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Final

from benchmarks._common import _command
from benchmarks._common._harness import CaseFailed, Results, interleave
from benchmarks._common._results import Figure, document, table
from benchmarks.channels import _cases, _embedded, _handover, _hiredis, _sqlite
from benchmarks.channels._jetstream import JetStream, jetstream
from benchmarks.channels._servers import Servers, servers
from benchmarks.channels._tables import AbsoluteRate, flow_lines, flows
from benchmarks.channels._traffic import WorkerPool
from benchmarks.leases._distribution import BoundedFigure, Distribution, ResultsWithDistributions, distribution_lines

#: Best observed throughput of `fluxon-py` 0.2.4 on two dedicated cores, over all of its configurations:
#: 100-byte messages per second, and MB/s with 1 MiB messages.
FLUXON_MESSAGES: Final = 318
FLUXON_MEGABYTES: Final = 308

FIGURES: Final = (
    Figure(
        "embedded_1k_vs_channel",
        "1 KiB, put, get and ack in one process / a memory channel",
        "embedded.1to1.1K",
        "trio.1to1.1K",
        0.3,
    ),
    Figure(
        "embedded_1k_vs_queue",
        "1 KiB in one process / multiprocessing.Queue between two processes",
        "embedded.1to1.1K",
        "queue.1to1.1K",
        0.3,
        by="wall",
    ),
    Figure(
        "streams_batch_10",
        "1 KiB between processes, on etcd, in batches of 10 / Redis Streams",
        "etcd.1K.b10",
        "streams.1K.b10",
        0.2,
        by="wall",
    ),
    Figure("streams_batch_100", "batches of 100 / Redis Streams", "etcd.1K.b100", "streams.1K.b100", 0.5, by="wall"),
    _hiredis.FIGURE,
    Figure("batch_100_vs_10", "batches of 100 / batches of 10", "etcd.1K.b100", "etcd.1K.b10", 1, by="wall"),
    AbsoluteRate(
        "messages_100b",
        "100 B messages per second, in batches of 10",
        "etcd.100B.b10",
        target=10 * FLUXON_MESSAGES,
    ),
    AbsoluteRate(
        "megabytes_1m",
        "MB/s with 1 MiB payloads in a non-persistent Redis",
        "memory.1M.b10",
        target=FLUXON_MEGABYTES,
        unit=1e6 / 1024**2,
    ),
    BoundedFigure(
        "fleet_silent", "starved members among 160 producers and 8 consumers", "fleet", target=0, key="silent"
    ),
    BoundedFigure("fleet_failed", "failed puts in that run", "fleet", target=0, key="failed"),
    BoundedFigure(
        "handover_killed",
        "failover seconds after a consumer is killed, TTL 3",
        "handover.killed",
        target=_handover.TTL + 2,
        key="max",
    ),
    BoundedFigure(
        "handover_closed", "failover seconds after a consumer closes", "handover.closed", target=0.2, key="max"
    ),
    *_sqlite.FIGURES,
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    options = _command.parser("channels", "Measure channels, in one process and between processes.").parse_args(argv)
    rounds, scale = _command.size(options)
    left_out: dict[str, str] = {}
    with ExitStack() as stack:
        stack.enter_context(_isolated())
        cases = [*_embedded.cases(), *_cases.queue_cases(stack)]
        some = min(rounds, 2) if options.quick else rounds
        results = interleave(cases, some, scale=scale, progress=_progress("one process"))
        large = _embedded.large_cases(quick=options.quick)
        _add(results, interleave(large, min(some, 3), scale=scale, progress=_progress("large messages, one process")))
        _command.progress("sqlite")
        _add(results, _sqlite.measure(rounds, scale, left_out, quick=options.quick))
        distributions: dict[str, Distribution] = {}
        try:
            found = stack.enter_context(servers())
            distributions = _with_servers(found, results, options, left_out)
        except CaseFailed as failure:
            left_out["servers"] = str(failure)
    measured = ResultsWithDistributions(results, distributions)

    between = flows(measured, _cases.sizes_of(list(results.samples)))
    figures = document(measured, quick=options.quick, rounds=rounds, scale=scale, left_out=left_out, figures=FIGURES)
    figures["seconds"] = {name: spread.figures() for name, spread in distributions.items()}
    figures["flows"] = between
    print("\n".join([table(measured, (), left_out, FIGURES), *flow_lines(between), *distribution_lines(distributions)]))
    if options.json is not None:
        _command.write(figures, options.json)
    return 0


def _with_servers(
    found: Servers, results: Results, options: argparse.Namespace, left_out: dict[str, str]
) -> dict[str, Distribution]:
    """Run the multiprocess cases. Add their samples to `results` and return the failover times."""
    rounds, scale = _command.size(options)
    with ExitStack() as stack:
        pool = stack.enter_context(WorkerPool())
        other: JetStream | None = None
        try:
            other = stack.enter_context(jetstream(quick=options.quick))
        except CaseFailed as failure:
            left_out["jetstream"] = str(failure)
        some = 1 if options.quick else min(rounds, 5)
        cases = _cases.server_cases(found, pool, other, quick=options.quick, scale=scale)
        _add(results, interleave(cases, some, progress=_progress("servers")))
        _command.progress("hiredis")
        _add(results, _hiredis.measure(found, pool, min(rounds, 3 if options.quick else 5), scale, left_out))
        large = _cases.large_cases(found, pool, quick=options.quick, scale=scale)
        _add(results, interleave(large, min(some, 3), progress=_progress("large messages")))
        many, seconds = (_cases.FLEET, 4 if options.quick else 10) if options.scale is None else (8, 1)
        _add(results, interleave([_cases.fleet(found, pool, many, seconds)], 1))
        return _failover_times(found, pool, 1 if options.quick else 6, left_out)


def _failover_times(found: Servers, pool: WorkerPool, times: int, left_out: dict[str, str]) -> dict[str, Distribution]:
    distributions: dict[str, Distribution] = {}
    for name, measure, number in (
        ("handover.closed", _handover.closed, 2 * times),
        ("handover.killed", _handover.killed, times),
    ):
        _command.progress(name)
        try:
            distributions[name] = measure(found, pool, number)
        except CaseFailed as failure:
            left_out[name] = str(failure)
    return distributions


def _add(results: Results, more: Results) -> None:
    results.samples |= more.samples
    results.failed |= more.failed


def _progress(part: str) -> Callable[[str], None]:
    return lambda text: _command.progress(f"{part}: {text}")


@contextmanager
def _isolated() -> Generator[None]:
    """Exclude existing objects from garbage collection, and silence warnings about killed consumers."""
    log = logging.getLogger("tenure")
    level = log.level
    log.setLevel(logging.CRITICAL)
    gc.collect()
    gc.freeze()
    try:
        yield
    finally:
        gc.unfreeze()
        log.setLevel(level)


if __name__ == "__main__":
    sys.exit(main())
