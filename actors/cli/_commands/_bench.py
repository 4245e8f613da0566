"""`tenure bench`."""

import json
import os
import platform
import statistics

lazy import trio

from actors.cli._format import columns
from actors.cli._parser import Parser, duration

lazy from ._bench_cases import CASES, measure

DESCRIPTION = """\
Each case alternates with its closest raw Trio equivalent in the same process. Results are medians of five rounds."""

EPILOG = """\
Exit status: 0 success; 2 invalid arguments; 130 interrupted."""


def parser() -> Parser:
    """Build the argument parser."""
    parser = Parser("bench", DESCRIPTION, EPILOG)
    add = parser.add_argument
    add(
        "--seconds",
        type=duration(0.1, 3600),
        default=3.0,
        metavar="SECONDS",
        help="Approximate duration (default: %(default)g).",
    )
    add("--json", dest="as_json", action="store_true", help="Print JSON.")
    return parser


def run(arguments: list[str]) -> int:
    """Run `tenure bench` and return its exit status."""
    options = parser().parse(arguments)

    rounds = trio.run(measure, options.seconds)
    python = f"{platform.python_implementation()} {platform.python_version()}"
    found = {
        name: {
            "actors": statistics.median(ours for ours, _ in rounds[name]),
            "trio": statistics.median(theirs for _, theirs in rounds[name]),
            "ratio": statistics.median(ours / theirs for ours, theirs in rounds[name]),
        }
        for name in CASES
    }
    if options.as_json:
        about = {"python": python, "trio": trio.__version__, "processors": os.cpu_count(), "per_second": found}
        print(json.dumps(about, indent=2))
        return 0
    print(f"{python}, Trio {trio.__version__}, {os.cpu_count()} CPUs; operations per CPU second:\n")
    rows = [["", "ACTORS", "RAW TRIO", "RATIO", "DESCRIPTION"]]
    for name, description in CASES.items():
        rates = found[name]
        rows.append([name, f"{rates['actors']:,.0f}", f"{rates['trio']:,.0f}", f"{rates['ratio']:.1f}", description])
    print("\n".join(columns(rows, left=(0, 4))))
    return 0
