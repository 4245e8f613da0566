"""`python -m benchmarks.links [--quick] [--json FILE]`: messages between nodes in two processes, on loopback.

Against raw Trio TCP, plain `trio-websocket`, `xoscar` and gRPC, by the CPU time of both processes together. It needs
Linux. See `README.md`.
"""

import sys
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Final

from benchmarks._common import _command
from benchmarks._common._harness import interleave
from benchmarks._common._results import Figure, document, table
from benchmarks.links import _cases
from benchmarks.links._tables import cost_lines, costs
from benchmarks.tubes._tables import ExtraRatio

FIGURES: Final = (
    Figure("ask_1_vs_tcp", "asks, one in flight / raw Trio TCP", "tenure.ask_1", "tcp.ask_1", 0.8),
    Figure("ask_256_vs_tcp", "asks, 256 in flight / raw Trio TCP", "tenure.ask_256", "tcp.ask_256", 0.7),
    Figure(
        "oneway_vs_plain_websocket",
        "messages of 100 B, one way / plain trio-websocket",
        "tenure.oneway_100B",
        "websocket.oneway_100B",
        5,
    ),
    ExtraRatio(
        "bulk_p99_ratio",
        "p99 of asks while payloads of 1 MiB stream / without them",
        "tenure.ask_beside_1M",
        "tenure.ask_alone",
        4,
        key="p99",
    ),
    Figure("ask_vs_xoscar", "asks, 256 in flight / xoscar", "tenure.ask_256", "xoscar.ask_256", 10),
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    options = _command.parser("links", "Measure messages between nodes in two processes.").parse_args(argv)
    rounds, scale = _command.size(options)
    left_out: dict[str, str] = {}
    with ExitStack() as stack:
        cases = _cases.cases(stack, quick=options.quick, left_out=left_out)
        results = interleave(cases, rounds, scale=scale, progress=_command.progress)

    found = costs(results)
    figures = document(results, quick=options.quick, rounds=rounds, scale=scale, left_out=left_out, figures=FIGURES)
    figures["costs"] = found
    print("\n".join([table(results, (), left_out, FIGURES), *cost_lines(found)]))
    if options.json is not None:
        _command.write(figures, options.json)
    return 0


if __name__ == "__main__":
    sys.exit(main())
