"""`python -m benchmarks.everyday [--quick] [--json FILE]`: everyday uses against the standard library.

Every figure is a ratio of two cases that ran interleaved, the median over at least five rounds. See `README.md`.
"""

import sys
from collections.abc import Sequence
from typing import Final

from benchmarks._common import _command
from benchmarks._common._results import Figure, Mean
from benchmarks.everyday import _jobs, _lifetimes, _messages, _postponed, _routing, _starts, _states, _threads

USES: Final = {
    use.name: use
    for module in (_starts, _messages, _lifetimes, _routing, _postponed, _threads, _states, _jobs)
    for use in module.USES
}
FIGURES: Final = (
    *(Figure(name, use.description, f"tenure.{name}", f"plain.{name}", use.target) for name, use in USES.items()),
    Mean("mean", f"geometric mean of {len(USES)}", "tenure", "plain", 0.8, workloads=tuple(USES)),
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    parser = _command.parser("everyday", "Compare everyday uses of Tenure with the plain alternatives.")
    options, figures = _command.parse_figures(parser, argv, FIGURES)
    wanted = {name for each in figures for name in (each.workloads if isinstance(each, Mean) else [each.name])}
    cases = [case for name, use in USES.items() if name in wanted for case in use.cases()]
    return _command.measure(options, cases, figures)


if __name__ == "__main__":
    sys.exit(main())
