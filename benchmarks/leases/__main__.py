"""`python -m benchmarks.leases [--quick] [--json FILE]`: lease renewal, loss detection and failover.

Compares with unmodified etcd3-py and with the documented time limits. Runs on the embedded store, and on its own etcd
if one is installed. See `README.md`.
"""

import argparse
import gc
import logging
import sys
from collections.abc import Callable, Generator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Final

from benchmarks._common import _command
from benchmarks._common._harness import Case, CaseFailed, Results, interleave
from benchmarks._common._results import Figure, document, table
from benchmarks.leases import _handles, _keepalive, _loss, _messages, _takeover, _transports
from benchmarks.leases._distribution import BoundedFigure, Distribution, ResultsWithDistributions, distribution_lines
from benchmarks.leases._server import EtcdProcess, etcd

FIGURES: Final = (
    Figure(
        "keepalive_vs_stock",
        "leases renewed on etcd by a lease manager / one per call with etcd3-py",
        "tenure.keepalive_etcd",
        "etcd3py.keepalive_once",
        15,
    ),
    Figure(
        "embedded_vs_stock",
        "renewals on the embedded store / etcd3-py on etcd",
        "tenure.keepalive_embedded",
        "etcd3py.keepalive_once",
        15,
    ),
    Figure(
        "commit_vs_channel",
        "a guarded commit of a key on the embedded store / a message through a memory channel",
        "tenure.commit",
        "raw.channel_message",
        1.25,
        "cost",
    ),
    Figure(
        "heard_vs_channel",
        "a commit until a view's listener runs / a message through a memory channel",
        "tenure.commit_heard",
        "raw.channel_message",
        2,
        "cost",
    ),
    BoundedFigure(
        "renewals_per_cadence",
        "renewals per interval of a lease with 100 handles",
        "tenure.handles",
        target=1.12,
        key="renewals",
    ),
    BoundedFigure("bytes_per_handle", "resident memory of a handle among 10,000", "tenure.handles", target=1024),
    BoundedFigure(
        "loss_late_embedded",
        "worst loss notification delay past the deadline, ms",
        "loss.embedded",
        target=0,
        key="late_ms",
    ),
    # Half of the safety margin is allowed for OS scheduling delay.
    BoundedFigure("loss_late_etcd", "notification delay with etcd paused, ms", "loss.etcd", target=100, key="late_ms"),
    BoundedFigure(
        "takeover_embedded",
        "longest lock failover, in TTLs",
        "takeover.embedded",
        target=1,
        key="ttls",
    ),
    BoundedFigure(
        "takeover_etcd", "lock failover on etcd after kill -9, in TTLs", "takeover.etcd", target=1.5, key="ttls"
    ),
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    options = _command.parser("leases", "Measure leases, on the embedded store and on etcd.").parse_args(argv)
    rounds, scale = _command.size(options)
    left_out: dict[str, str] = {}
    with ExitStack() as stack:
        cases, server = [*_messages.cases(), _keepalive.embedded()], None
        try:
            server = stack.enter_context(etcd())
            cases += stack.enter_context(_keepalive.on_etcd(server))
        except CaseFailed as failure:
            left_out["etcd"] = str(failure)
        stack.enter_context(_isolated())
        results = interleave(cases, rounds, scale=scale, progress=_command.progress)
        measured = _run_remaining(results, server, options, left_out)

    figures = document(measured, quick=options.quick, rounds=rounds, scale=scale, left_out=left_out, figures=FIGURES)
    figures["seconds"] = {name: spread.figures() for name, spread in measured.distributions.items()}
    lines = [table(measured, (), left_out, FIGURES), *distribution_lines(measured.distributions)]
    print("\n".join([*lines, *_transports.lines(results)]))
    if options.json is not None:
        _command.write(figures, options.json)
    return 0


def _run_remaining(
    results: Results, server: EtcdProcess | None, options: argparse.Namespace, left_out: dict[str, str]
) -> ResultsWithDistributions:
    """Run the transport, memory, loss and failover measurements. The mostly idle etcd failover runs concurrently."""
    _command.progress("transports, many handles, losses and failovers")
    many, (rounds, scale) = _command.idle_count(options), _command.size(options)
    times = 1 if options.quick else 3
    distributions: dict[str, Distribution] = {}

    def measure(name: str, body: Callable[..., Distribution], *args: object) -> None:
        try:
            distributions[name] = body(*args)
        except CaseFailed as failure:
            left_out[name] = str(failure)

    def rounds_of(cases: Sequence[Case], number: int) -> None:
        more = interleave(cases, number, scale=scale)
        results.samples |= more.samples
        results.failed |= more.failed

    with ThreadPoolExecutor(1) as background:
        kills = _takeover.on_etcd, server, max(1, many // 500), 2 * times
        killing = None if server is None else background.submit(measure, "takeover.etcd", *kills)
        if server is not None:
            rounds_of(_transports.cases(server), min(rounds, 2) if options.quick else rounds)
        rounds_of([_handles.case(many)], times)
        measure("loss.embedded", _loss.embedded, max(1, many // 10))
        measure("takeover.embedded", _takeover.embedded, max(1, many // 100))
        if killing is not None:
            killing.result()
            measure("loss.etcd", _loss.on_etcd, server, max(1, many // 40), times)  # it stops the server
    return ResultsWithDistributions(results, dict(sorted(distributions.items())))


@contextmanager
def _isolated() -> Generator[None]:
    """Exclude existing objects from garbage collection, and silence warnings about deliberately lost leases."""
    log = logging.getLogger("tenure.leases")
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
