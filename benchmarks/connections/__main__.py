"""`python -m benchmarks.connections [--quick] [--only KEY]`: requests and broadcasts of TCP and WebSocket servers.

Against plain Trio and asyncio servers on loopback, by the CPU time of the server's process. See `README.md`.
"""

import sys
from collections.abc import Sequence
from typing import Final

from benchmarks._common import _command
from benchmarks._common._results import Figure
from benchmarks.connections import _cases

FIGURES: Final = (
    Figure("requests_vs_trio", "requests / trio.serve_tcp", "tenure.requests", "trio.requests", None),
    Figure("requests_vs_asyncio", "requests / asyncio.start_server", "tenure.requests", "asyncio.requests", None),
    Figure("broadcasts_vs_trio", "broadcasts / trio.serve_tcp", "tenure.broadcasts", "trio.broadcasts", None),
    Figure(
        "broadcasts_vs_asyncio", "broadcasts / asyncio.start_server", "tenure.broadcasts", "asyncio.broadcasts", None
    ),
    *(
        Figure(f"ws_{case}_vs_{key}", f"WebSocket {case} / {library}", f"tenure.ws_{case}", f"{key}.ws_{case}", None)
        for case in ("echo", "broadcasts")
        for key, library in (("trio", "trio-websocket"), ("websockets", "websockets"))
    ),
    Figure(
        "request_5000_vs_500", "time of a request among 5,000 clients / among 500", "tenure.among_5000",
        "tenure.among_500", None, "cost",
    ),
    Figure("tuned_5000_vs_500", "the same with gc.set_threshold", "tuned.among_5000", "tuned.among_500", None, "cost"),
    Figure("trio_5000_vs_500", "the same for trio.serve_tcp", "trio.among_5000", "trio.among_500", None, "cost"),
    Figure("bytes_among_500", "resident memory of a connection among 500", "tenure.among_500", "", None, "bytes"),
    Figure("bytes_among_5000", "resident memory of a connection among 5,000", "tenure.among_5000", "", None, "bytes"),
)  # fmt: skip


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    parser = _command.parser("connections", "Measure TCP and WebSocket servers.")
    options, figures = _command.parse_figures(parser, argv, FIGURES)
    wanted = {name for figure in figures for name in (figure.ours, figure.theirs)}
    return _command.measure(options, [case for case in _cases.cases() if case.name in wanted], figures)


if __name__ == "__main__":
    sys.exit(main())
