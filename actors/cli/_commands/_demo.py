"""`tenure demo`."""

import logging
import sys
from pathlib import Path

from actors.cli._help import fail
from actors.cli._parser import Parser, duration, integer, number
lazy from actors.demo import DemoError, Settings, run as run_demo, run_full_, standard_library

DESCRIPTION = """\
By default, readers send files to a pool of workers, which count words, lines and functions. Injected faults crash some
workers, and a supervisor restarts them. Totals are checkpointed every second. Ctrl-C finishes the files in flight; a
second Ctrl-C stops immediately. The next run resumes from the checkpoint.

With --full, worker processes take the files from a work queue (a tube) and checksum them. The results pass through a
channel on a temporary SQLite store into a manifest on disk. The demo serves the dashboard, kills one worker, and
verifies every file. An interrupted run does not resume."""

EPILOG = """\
Exit status: 0 success; 1 a file failed or the shutdown report is unhealthy; 2 invalid arguments, directory or
checkpoint; 70 shutdown timeout; 130 interrupted with work still in flight."""


DEFAULT_PACE = 5.0
"""Minimum duration in seconds for the default directory, to leave time to watch and interrupt the run."""

FULL_PACE = 15.0
FULL_LIMIT = 500
"""Files of the default directory that `--full` processes. The standard library's size varies between installations."""


def run(arguments: list[str]) -> int:
    """Run `tenure demo` and return its exit status."""
    syntax = parser()
    options = syntax.parse(arguments)
    if options.full:
        for name in ("checkpoint", "fault_rate", "seed", "every", "fresh"):
            if getattr(options, name) != syntax.get_default(name):
                syntax.error(f"--{name.replace('_', '-')} applies only to the word count, not to --full")
        if options.path is None:
            options.limit = options.limit or FULL_LIMIT
            options.pace = FULL_PACE if options.pace is None else options.pace

    # The report is printed below. Critical records stay enabled because they precede a forced exit.
    logging.getLogger("tenure").setLevel(logging.CRITICAL)
    settings = Settings(
        path=options.path or standard_library(),
        checkpoint=options.checkpoint,
        workers=options.workers,
        fault_rate=options.fault_rate,
        seed=options.seed,
        within=options.within,
        limit=options.limit,
        every=options.every,
        pace=options.pace if options.pace is not None else 0.0 if options.path else DEFAULT_PACE,
        fresh=options.fresh,
        terminal=sys.stderr,
    )
    try:
        if options.full:
            outcome, report = run_full_(settings)
            print(outcome.to_json(report) if options.json else outcome.render(report))
            return outcome.exit_status(report)
        result = run_demo(settings)
    except DemoError as error:
        return fail("demo", str(error), 2)
    print(result.to_json() if options.json else result.render())
    return result.exit_status()


def parser() -> Parser:
    """Build the argument parser."""
    parser = Parser("demo", DESCRIPTION, EPILOG)
    parser.allow_abbrev = True
    add = parser.add_argument
    add(
        "path",
        nargs="?",
        type=Path,
        metavar="PATH",
        help="Input directory (default: the sources of Python's standard library).",
    )
    add(
        "--full",
        action="store_true",
        help="Checksum the files in worker processes, with a work queue, a channel and the dashboard.",
    )
    add("--workers", type=integer(1, 1000), default=4, metavar="N", help="Number of workers (default: %(default)s).")
    add(
        "--checkpoint",
        type=Path,
        metavar="FILE",
        help="Checkpoint file (default: a file in the user's cache, XDG_CACHE_HOME).",
    )
    add(
        "--fault-rate",
        type=number(0, 1),
        default=0.02,
        metavar="F",
        help="Fraction of attempts that crash a worker, from 0 to 1 (default: %(default)s).",
    )
    add("--seed", type=int, default=1, metavar="N", help="Random seed for the injected crashes (default: %(default)s).")
    add(
        "--within",
        type=duration(0, 86400),
        default=10.0,
        metavar="SECONDS",
        help="Graceful shutdown timeout (default: %(default)g).",
    )
    add(
        "--every",
        type=duration(0.001, 86400),
        default=1.0,
        metavar="SECONDS",
        help="Checkpoint interval (default: %(default)g).",
    )
    add(
        "--pace",
        type=duration(0, 86400),
        metavar="SECONDS",
        help="Spread the work over this long "
        f"(default: 0 with a path; otherwise {DEFAULT_PACE:g}, or {FULL_PACE:g} with --full).",
    )
    add("--limit", type=integer(1, 10**9), metavar="N", help="Process at most N files.")
    add("--json", action="store_true", help="Print the result as JSON.")
    add("--fresh", action="store_true", help="Ignore the checkpoint and start over.")
    return parser
