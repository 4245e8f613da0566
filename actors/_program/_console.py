"""What a program writes to standard error: its log, the shutdown report, and the answer to Ctrl-C."""

import logging
import sys
from collections.abc import Generator
from contextlib import contextmanager, suppress
from typing import Final

from actors._model.core._internals import core_of
lazy from actors._model.core._idle._work import describe_work
lazy from actors._model.core._system import System
lazy from lifecycle import ShutdownReport

LOG_FORMAT: Final = "%(asctime)s %(levelname)s %(name)s: %(message)s"


def is_not_report(record: logging.LogRecord) -> bool:
    """Filter out shutdown reports, which `print_report` shows."""
    return not hasattr(record, "healthy")


def configure_handler(handler: logging.Handler) -> None:
    """Set up the handler of a program that has not configured logging."""
    handler.setFormatter(logging.Formatter(LOG_FORMAT))
    handler.addFilter(is_not_report)


@contextmanager
def default_logging() -> Generator[None]:
    """Format the records that no handler takes. A handler on the root logger would disable a later `basicConfig`."""
    handler = logging.lastResort  # It looks up `sys.stderr` for each record, which a progress display may replace.
    if handler is None:
        yield
        return
    formatter = handler.formatter
    configure_handler(handler)
    try:
        yield
    finally:
        handler.setFormatter(formatter)
        handler.removeFilter(is_not_report)


def print_report(report: ShutdownReport) -> None:
    """Print a shutdown report."""
    print(report.for_console_(), file=sys.stderr, flush=True)  # noqa: T201


def print_awaited_work(system: System) -> None:
    """Tell the person who has pressed Ctrl-C why the program has not ended yet, and how to end it."""
    work = describe_work(core_of(system))
    waiting = f"Waiting at most {core_of(system).within_:g} s for the accepted work" + (f": {work}" if work else "")
    with suppress(OSError):  # Ctrl-C also ends the reader of a pipe, such as `tee`.
        new_line = "\n" if sys.stderr.isatty() else ""  # The terminal shows ^C, and perhaps a progress bar.
        print(f"{new_line}Interrupted. {waiting}. Press Ctrl-C again to cancel it.", file=sys.stderr, flush=True)  # noqa: T201
