"""Options, run sizes and output shared by the benchmark commands."""

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from pathlib import Path

from benchmarks._common import _idle
from benchmarks._common._harness import Case, interleave
from benchmarks._common._results import Figure, document, table

#: Rounds, and the size of a case relative to a full run.
_FULL = (7, 1.0)
_QUICK = (5, 0.15)


def parser(name: str, description: str, quick: str = "smaller cases") -> argparse.ArgumentParser:
    """Build a parser with the common options."""
    made = argparse.ArgumentParser(prog=f"python -m benchmarks.{name}", description=description)
    made.add_argument("--quick", action="store_true", help=quick)
    made.add_argument("--json", type=Path, metavar="FILE", help="also write the results to FILE")
    made.add_argument("--rounds", type=int, metavar="N", help="how often to run each case")
    made.add_argument("--scale", type=float, metavar="FACTOR", help="the size of the cases, relative to a full run")
    return made


def parse_figures(
    common: argparse.ArgumentParser, argv: Sequence[str] | None, figures: Sequence[Figure]
) -> tuple[argparse.Namespace, list[Figure]]:
    """Parse the command line with `--only` and `--skip` added. Return the options and the figures to measure."""
    common.add_argument(
        "--only", nargs="+", default=["*"], metavar="KEY", help="measure only these; * matches any text"
    )
    common.add_argument("--skip", nargs="+", default=[], metavar="KEY", help="do not measure these")
    options = common.parse_args(argv)
    known = [figure.name for figure in figures]

    def matching(patterns: Sequence[str]) -> set[str]:
        for pattern in patterns:
            if not any(fnmatchcase(name, pattern) for name in known):
                common.error(f"no figure matches {pattern!r}; choose from {', '.join(known)}")
        return {name for name in known for pattern in patterns if fnmatchcase(name, pattern)}

    selected = matching(options.only) - matching(options.skip)
    return options, [figure for figure in figures if figure.name in selected]


def parse_with_baseline(
    common: argparse.ArgumentParser, argv: Sequence[str] | None, figures: Sequence[Figure]
) -> tuple[argparse.Namespace, list[Figure]]:
    """Like `parse_figures`, with `--baseline` added. Without that, it omits the figures that end in `_vs_baseline`."""
    common.add_argument("--baseline", type=Path, metavar="FOLDER", help="also compare with this checkout of Tenure")
    options, selected = parse_figures(common, argv, figures)
    if options.baseline is None:
        return options, [figure for figure in selected if not figure.name.endswith("_vs_baseline")]
    options.baseline = options.baseline.resolve()
    if not (options.baseline / "actors" / "app").is_dir():
        common.error(f"{options.baseline} is not a checkout of Tenure that has actors.app")
    return options, selected


def size(options: argparse.Namespace) -> tuple[int, float]:
    """Return the number of rounds and the case size relative to a full run."""
    rounds, scale = _QUICK if options.quick else _FULL
    return options.rounds or rounds, options.scale or scale


def idle_count(options: argparse.Namespace) -> int:
    """Return the number of idle actors or tasks. Only an explicit `--scale` changes it."""
    return _idle.COUNT if options.scale is None else max(1, int(_idle.COUNT * options.scale))


def write(figures: Mapping[str, object], target: Path) -> None:
    """Write the figures as JSON."""
    target.write_text(json.dumps(figures, indent=2) + "\n")


def measure(options: argparse.Namespace, cases: Sequence[Case], figures: Sequence[Figure]) -> int:
    """Run the cases, print the table and write the JSON. Always returns exit status 0."""
    rounds, scale = size(options)
    results = interleave(cases, rounds, scale=scale, progress=progress)
    print(table(results, (), {}, figures))
    if options.json is not None:
        write(
            document(results, quick=options.quick, rounds=rounds, scale=scale, left_out={}, figures=figures),
            options.json,
        )
    return 0


def progress(text: str) -> None:
    """Print a progress message to standard error."""
    print(text, file=sys.stderr, flush=True)
