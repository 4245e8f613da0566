"""What a program writes to standard error: its log, the shutdown report, and the answers to Ctrl-C and SIGUSR1."""

import _thread
import logging
import signal
import sys
import threading
from collections.abc import Generator
from contextlib import contextmanager, suppress
from typing import Final

from actors._model.core._internals import core_of
lazy from actors._model.core._idle._work import describe_work
lazy from actors._model.core._system import System
lazy from lifecycle import ShutdownReport

lazy from ._live_systems import log_dump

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


@contextmanager
def dump_at_sigusr1() -> Generator[None]:
    """Log the dump of each open system at SIGUSR1, unless the program handles that signal."""
    if threading.current_thread() is not threading.main_thread() or _is_handled(signal.SIGUSR1):
        yield
        return
    signal.signal(signal.SIGUSR1, _start_dump)
    try:
        yield
    finally:
        if signal.getsignal(signal.SIGUSR1) is _start_dump:
            signal.signal(signal.SIGUSR1, signal.SIG_DFL)


def _is_handled(number: int) -> bool:
    # Only the kernel knows a handler of C code, such as that of `faulthandler.register`.
    with suppress(OSError, IndexError), open("/proc/self/status", "rb") as status:
        if int(status.read().partition(b"\nSigCgt:")[2].split()[0], 16) >> (number - 1) & 1:
            return True
    return signal.getsignal(number) != signal.SIG_DFL


def _start_dump(number: int, frame: object) -> None:
    # The interrupted code may hold a lock of `threading` or of an import, so the new thread resolves the lazy name.
    with suppress(RuntimeError):  # The process has reached its limit of threads.
        _thread.start_new_thread(lambda: log_dump(), ())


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
