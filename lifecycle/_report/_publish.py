"""Publish the shutdown report and force the process to exit."""

import logging
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import NoReturn

from lifecycle._util._callables import refuse_coroutine
from lifecycle._util._error_observers import report_caught
from lifecycle._util._logs import get_logger
from lifecycle._util._setup_errors import only_repeats

lazy from ._report import ShutdownReport

OVERRUN_STATUS = 70
"""The exit status of a process that outlasts its shutdown deadline."""

_log = get_logger("tenure.lifecycle")


def publish(
    report: ShutdownReport, sink: Callable[[ShutdownReport], object] | None, error: BaseException | None = None
) -> None:
    """Log the report and pass it to `sink`. `error` is that of the body. An exception from the sink is logged."""
    extra = {
        "runtime": report.name,
        "reason": report.reason,
        "outcome": report.outcome,
        "healthy": report.is_healthy(),
        "totals": report.totals().nonzero(),
    }
    if report.outcome == "overrun":
        _log.critical("%s", report.render(), extra=extra)
    elif only_repeats(report, error):
        _log.debug("%s", report.render(), extra=extra)
    elif report.is_healthy():
        _log.info("%s", report.for_console_(), extra=extra)
    else:
        _log.error("%s", report.render(), extra=extra)
    if sink is not None:
        try:
            refuse_coroutine(sink(report), sink, "report_sink")
        except Exception as error:
            report_caught(error, "a report sink")
            _log.exception("the report sink of runtime %s failed; the report is in the log", report.name)


def log_overrun(runtime: str, paths: list[str], late: float) -> None:
    """Log that the runtime is still running `late` seconds after its deadline."""
    _log.critical(
        "runtime %s is %.0f s past its shutdown deadline and still waiting for %s",
        runtime,
        late,
        ", ".join(paths) or "its tasks to finish",
        extra={"runtime": runtime, "late": late, "still_running": paths},
    )


def flush_output() -> None:
    """Flush logs and standard streams."""
    for handler in logging.getLogger().handlers + _log.logger.handlers:
        with suppress(Exception):
            handler.flush()
    for stream in (sys.stdout, sys.stderr):
        with suppress(Exception):
            stream.flush()


def end_process(status: int = OVERRUN_STATUS) -> NoReturn:
    """Flush logs and standard streams, then exit immediately without cleanup."""
    flush_output()
    os._exit(status)
