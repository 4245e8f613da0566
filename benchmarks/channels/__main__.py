"""`python -m benchmarks.channels [--quick] [--json FILE]`: channels in one process, and between processes.

Against a memory channel, `multiprocessing.Queue`, the streams of a Redis and of NATS, and against the times and rates
that are promised. It starts the servers itself; what needs one that is not there is left out. See `README.md`.
"""

from __future__ import annotations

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
from benchmarks.channels import _cases, _embedded, _handover
from benchmarks.channels._jetstream import JetStream, jetstream
from benchmarks.channels._servers import Servers, servers
from benchmarks.channels._tables import Least, flow_lines, flows
from benchmarks.channels._traffic import Crew
from benchmarks.leases._distribution import Measured, Most, Spread, spread_lines

#: The best that `fluxon-py` 0.2.4 was seen to do on two cores that it had for itself, in any of its configurations:
#: messages of 100 bytes a second, and megabytes a second of messages of 1 MiB.
ORIGINAL_MESSAGES: Final = 318
ORIGINAL_MEGABYTES: Final = 308

FIGURES: Final = (
    Figure(
        "embedded_1k_vs_channel",
        "1 KiB, put, got and acknowledged in one process / a memory channel",
        "embedded.1to1.1K",
        "trio.1to1.1K",
        0.3,
    ),
    Figure(
        "embedded_1k_vs_queue",
        "the same / multiprocessing.Queue between two processes",
        "embedded.1to1.1K",
        "queue.1to1.1K",
        0.3,
        by="wall",
    ),
    Figure(
        "streams_batch_10",
        "1 KiB between processes, on etcd, in batches of 10 / streams of a Redis",
        "etcd.1K.b10",
        "streams.1K.b10",
        0.2,
        by="wall",
    ),
    Figure("streams_batch_100", "the same in batches of 100", "etcd.1K.b100", "streams.1K.b100", 0.5, by="wall"),
    Figure("batch_100_vs_10", "batches of 100 / batches of 10", "etcd.1K.b100", "etcd.1K.b10", 1, by="wall"),
    Least(
        "messages_100b",
        "messages of 100 B a second, in batches of 10",
        "etcd.100B.b10",
        wanted=10 * ORIGINAL_MESSAGES,
    ),
    Least(
        "megabytes_1m",
        "MB a second in messages of 1 MiB, in the memory of a Redis",
        "memory.1M.b10",
        wanted=ORIGINAL_MEGABYTES,
        unit=1e6 / 1024**2,
    ),
    Most("fleet_silent", "of 160 producers and 8 consumers, how many did nothing", "fleet", wanted=0, key="silent"),
    Most("fleet_failed", "and how many failed", "fleet", wanted=0, key="failed"),
    Most(
        "handover_killed",
        "seconds until another one has all of a killed consumer, TTL 3",
        "handover.killed",
        wanted=_handover.TTL + 2,
        key="max",
    ),
    Most("handover_closed", "the same of one that is closed", "handover.closed", wanted=0.2, key="max"),
)


def main(argv: Sequence[str] | None = None) -> int:
    """Measure, print the tables, write the JSON; the status is 0 whatever the figures are."""
    options = _command.parser("channels", "Measure channels, in one process and between processes.").parse_args(argv)
    rounds, scale = _command.size(options)
    left_out: dict[str, str] = {}
    with ExitStack() as stack:
        stack.enter_context(_undisturbed())
        cases = [*_embedded.cases(), *_cases.queue_cases(stack)]
        some = min(rounds, 2) if options.quick else rounds
        results = interleave(cases, some, scale=scale, progress=_progress("one process"))
        large = _embedded.large_cases(quick=options.quick)
        _add(results, interleave(large, min(some, 3), scale=scale, progress=_progress("large messages in it")))
        spreads: dict[str, Spread] = {}
        try:
            found = stack.enter_context(servers())
            spreads = _with_servers(found, results, options, left_out)
        except CaseFailed as failure:
            left_out["servers"] = str(failure)
    measured = Measured(results, spreads)

    between = flows(measured, _cases.sizes_of(list(results.samples)))
    figures = document(measured, quick=options.quick, rounds=rounds, scale=scale, left_out=left_out, figures=FIGURES)
    figures["seconds"] = {name: spread.figures() for name, spread in spreads.items()}
    figures["flows"] = between
    print("\n".join([table(measured, (), left_out, FIGURES), *flow_lines(between), *spread_lines(spreads)]))
    if options.json is not None:
        _command.write(figures, options.json)
    return 0


def _with_servers(
    found: Servers, results: Results, options: argparse.Namespace, left_out: dict[str, str]
) -> dict[str, Spread]:
    """Everything between processes; only the spreads are returned, the rest is added to the results."""
    rounds, scale = _command.size(options)
    with ExitStack() as stack:
        crew = stack.enter_context(Crew())
        other: JetStream | None = None
        try:
            other = stack.enter_context(jetstream(quick=options.quick))
        except CaseFailed as failure:
            left_out["jetstream"] = str(failure)
        some = 1 if options.quick else min(rounds, 5)
        cases = _cases.server_cases(found, crew, other, quick=options.quick, scale=scale)
        _add(results, interleave(cases, some, progress=_progress("servers")))
        large = _cases.large_cases(found, crew, quick=options.quick, scale=scale)
        _add(results, interleave(large, min(some, 3), progress=_progress("large messages")))
        many, seconds = (_cases.FLEET, 4 if options.quick else 10) if options.scale is None else (8, 1)
        _add(results, interleave([_cases.fleet(found, crew, many, seconds)], 1))
        return _hand_overs(found, crew, 1 if options.quick else 6, left_out)


def _hand_overs(found: Servers, crew: Crew, times: int, left_out: dict[str, str]) -> dict[str, Spread]:
    spreads: dict[str, Spread] = {}
    for name, measure, number in (
        ("handover.closed", _handover.closed, 2 * times),
        ("handover.killed", _handover.killed, times),
    ):
        _command.progress(name)
        try:
            spreads[name] = measure(found, crew, number)
        except CaseFailed as failure:
            left_out[name] = str(failure)
    return spreads


def _add(results: Results, more: Results) -> None:
    results.samples |= more.samples
    results.failed |= more.failed


def _progress(part: str) -> Callable[[str], None]:
    return lambda text: _command.progress(f"{part}: {text}")


@contextmanager
def _undisturbed() -> Generator[None, None, None]:
    """No case pays for what the others have imported, each time that the garbage collector runs; and no warnings of
    consumers that are killed on purpose."""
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
