"""`python -m benchmarks.leases [--quick] [--json FILE]`: leases kept alive, lost and taken over.

Against etcd3-py as it comes from PyPI, and against the times that are promised. On the embedded store, and on an etcd
that the command starts, if there is one. See `README.md`.
"""

from __future__ import annotations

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
from benchmarks.leases._distribution import Measured, Most, Spread, spread_lines
from benchmarks.leases._server import Server, etcd

FIGURES: Final = (
    Figure(
        "keepalive_vs_stock",
        "leases renewed on etcd by a lease manager / one a call by etcd3-py",
        "tenure.keepalive_etcd",
        "etcd3py.keepalive_once",
        15,
    ),
    Figure(
        "embedded_vs_stock",
        "the same on the embedded store / etcd3-py on etcd",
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
        "the same until the listener of a view has heard of it / a message through a memory channel",
        "tenure.commit_heard",
        "raw.channel_message",
        2,
        "cost",
    ),
    Most(
        "renewals_per_cadence",
        "renewals of a lease with 100 handles in a cadence",
        "tenure.handles",
        wanted=1.12,
        key="renewals",
    ),
    Most("bytes_per_handle", "resident memory of a handle among 10,000", "tenure.handles", wanted=1024),
    Most(
        "loss_late_embedded",
        "ms by which the last loss was announced too late",
        "loss.embedded",
        wanted=0,
        key="late_ms",
    ),
    # The machine wakes a process a little late. Half of the margin is for that.
    Most("loss_late_etcd", "the same for an etcd that is stopped", "loss.etcd", wanted=100, key="late_ms"),
    Most(
        "takeover_embedded",
        "claims of a dead holder: the longest wait, in TTLs",
        "takeover.embedded",
        wanted=1,
        key="ttls",
    ),
    Most("takeover_etcd", "the same for processes on etcd, by kill -9", "takeover.etcd", wanted=1.5, key="ttls"),
)


def main(argv: Sequence[str] | None = None) -> int:
    """Measure, print the tables, write the JSON; the status is 0 whatever the figures are."""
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
        stack.enter_context(_undisturbed())
        results = interleave(cases, rounds, scale=scale, progress=_command.progress)
        measured = _with_the_rest(results, server, options, left_out)

    figures = document(measured, quick=options.quick, rounds=rounds, scale=scale, left_out=left_out, figures=FIGURES)
    figures["seconds"] = {name: spread.figures() for name, spread in measured.spreads.items()}
    lines = [table(measured, (), left_out, FIGURES), *spread_lines(measured.spreads)]
    print("\n".join([*lines, *_transports.lines(results)]))
    if options.json is not None:
        _command.write(figures, options.json)
    return 0


def _with_the_rest(
    results: Results, server: Server | None, options: argparse.Namespace, left_out: dict[str, str]
) -> Measured:
    """What is compared with nothing, or waits more than it computes: some of it at the same time."""
    _command.progress("transports, many handles, losses and take-overs")
    many, (rounds, scale) = _command.idle_count(options), _command.size(options)
    times = 1 if options.quick else 3
    spreads: dict[str, Spread] = {}

    def measure(name: str, body: Callable[..., Spread], *args: object) -> None:
        try:
            spreads[name] = body(*args)
        except CaseFailed as failure:
            left_out[name] = str(failure)

    def rounds_of(cases: Sequence[Case], number: int) -> None:
        more = interleave(cases, number, scale=scale)
        results.samples |= more.samples
        results.failed |= more.failed

    with ThreadPoolExecutor(1) as beside:
        kills = _takeover.on_etcd, server, max(1, many // 500), 2 * times
        killing = None if server is None else beside.submit(measure, "takeover.etcd", *kills)
        if server is not None:
            rounds_of(_transports.cases(server), min(rounds, 2) if options.quick else rounds)
        rounds_of([_handles.case(many)], times)
        measure("loss.embedded", _loss.embedded, max(1, many // 10))
        measure("takeover.embedded", _takeover.embedded, max(1, many // 100))
        if killing is not None:
            killing.result()
            measure("loss.etcd", _loss.on_etcd, server, max(1, many // 40), times)  # it stops the server
    return Measured(results, dict(sorted(spreads.items())))


@contextmanager
def _undisturbed() -> Generator[None, None, None]:
    """Leases are lost here on purpose: no warnings of it. And no case pays for what the others have imported, each time
    that the garbage collector runs."""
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
