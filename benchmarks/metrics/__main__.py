"""`python -m benchmarks.metrics [--quick] [--json FILE]`: the cost of a scrape with many actors.

Ratios of cases that ran interleaved, the median over at least five rounds. See `README.md`.
"""

import sys
from collections.abc import Sequence
from typing import Final

from benchmarks._common import _command
from benchmarks._common._results import Figure
from benchmarks.leases._distribution import BoundedFigure
from benchmarks.metrics import _cases

FIGURES: Final = (
    Figure(
        "scrape_10000_vs_100", "metrics of 10,000 actors / of 100", "actors.many", "actors.few", 1.2, "cost",
    ),
    Figure(
        "page_10000_vs_100", "including runtime metrics", "program.many", "program.few", 1.2, "cost",
    ),
    BoundedFigure(
        "longest_pause", "longest event loop stall while scraping, seconds", "program.pause", target=0.005,
        key="longest",
    ),
)  # fmt: skip


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    options = _command.parser("metrics", "Measure scrapes.").parse_args(argv)
    cases = _cases.cases(_command.idle_count(options))
    return _command.measure(options, cases, FIGURES)


if __name__ == "__main__":
    sys.exit(main())
