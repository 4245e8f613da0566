"""Carry an exception from a child process to its worker, as plain data.

Pickling is not enough: many exceptions fail to pickle or come back changed, and the worker may lack the class after a
deploy. The worker gets a copy with the same class name and text, which is a `DoNotRetry` or `Retry` if the original is.
"""

import signal
from typing import Any, Final, NamedTuple

from actors._errors import DoNotRetry
from actors._jobs._retry import Retry
from lifecycle._process._log_exceptions import LoggedError, class_like
from lifecycle._process._worker import RemoteTraceback
from lifecycle._util._exception_tree import leaves, members
from lifecycle._util._text import printable_lines
from lifecycle._util._tracebacks import application_line, with_traceback_text

MAX_MEMBERS: Final = 100
"""Beyond this number, a group keeps one member for each class and delay."""


class ErrorReport(NamedTuple):
    """An exception. `retry` has the arguments of a `Retry`, and `members` the leaves of a group."""

    module: str
    name: str
    text: str
    is_permanent: bool
    retry: tuple[float | None, bool] | None
    members: tuple[ErrorReport, ...] = ()
    location: str | None = None
    traceback: str = ""
    is_listed: bool = False
    """Whether the job's `pause_on` applies to it, which the class of a copy cannot tell."""


def report_error(error: BaseException) -> ErrorReport:
    """Describe the exception of an attempt, in the child."""
    inner = [_report_one(each) for each in leaves(error)] if members(error) else []
    inner[MAX_MEMBERS:] = {each._replace(text=""): each for each in inner[MAX_MEMBERS:]}.values()
    text = printable_lines(with_traceback_text(error)[1])
    return _report_one(error)._replace(members=tuple(inner), location=application_line(error), traceback=text)


def _report_one(error: BaseException) -> ErrorReport:
    module, name, text, *_ = LoggedError.of(error)
    retry = (getattr(error, "after", None), getattr(error, "counts", True)) if isinstance(error, Retry) else None
    return ErrorReport(module, name, text, isinstance(error, DoNotRetry), retry)


def copy_error(report: ErrorReport) -> BaseException:
    """Return the worker's copy of an exception, with the child's traceback as its cause."""
    error: BaseException
    if report.members:
        inner: list[Any] = [copy_error(each) for each in report.members]
        cls = ExceptionGroup if report.module == "builtins" else class_like(report.module, report.name, ExceptionGroup)
        error = cls(report.text, inner)
    elif report.retry is not None:
        error = class_like(report.module, report.name, Retry)(report.retry[0], counts=report.retry[1])
    else:
        error = class_like(report.module, report.name, DoNotRetry if report.is_permanent else Exception)(report.text)
    vars(error)["text_"] = report.text
    if report.traceback:
        error.__cause__ = cause = RemoteTraceback(report.traceback)
        cause.location = report.location
    return error


def describe_exit(status: int | None) -> str:
    """Return the predicate of a sentence about a process with this exit status or negated signal number."""
    if status is None or status >= 0:
        return f"exited with status {status}"
    name = next((each.name for each in signal.Signals if each == -status), f"signal {-status}")
    if status == -signal.SIGKILL:
        return f"was killed by {name}, possibly because it ran out of memory"
    return f"was killed by {name} ({signal.strsignal(-status)})"
