"""Describe an exception from the import of an application's module."""

import importlib
import os
import re
import sys
from traceback import StackSummary, TracebackException
from typing import Final

import _tenure
from lifecycle._util._redact import has_password_option, redact_in
from lifecycle._util._text import describe_error, printable_lines
from lifecycle._util._tracebacks import TENURE, application_frame, frames_of, with_traceback_text

_ROOT: Final = os.path.dirname(os.path.dirname(_tenure.__file__))
_HIDDEN: Final = (
    "<frozen importlib.",
    importlib.__file__,
    *(os.path.join(_ROOT, package, "") for package in (*TENURE, "_tenure")),
)
"""The prefixes of the files whose frames say nothing about the application."""


def summary(module: str, error: BaseException) -> str:
    """Return one line with the error and the application's line that caused it."""
    found = application_frame(frames_of(error))
    place = "" if found is None else f" at {found[0].f_code.co_filename}:{found[1]}"
    problem = describe_error(error, 1000)
    if isinstance(error, SyntaxError) and error.filename and not error.filename.startswith("<"):
        place, problem = f" at {error.filename}:{error.lineno}", f"{type(error).__name__}: {error.msg}"
    elif isinstance(error, ModuleNotFoundError):
        problem = f"{problem.rstrip('.')}. Check the name, or install it for {sys.executable}"
    return _redacted(f"importing {module} failed{place}: {problem}")


def application_traceback(error: BaseException) -> str:
    """Format `error` with its causes and members, without the frames of importlib and Tenure."""
    root = TracebackException.from_exception(with_traceback_text(error)[0])
    todo = [root]
    while todo:
        each = todo.pop()
        each.stack = StackSummary.from_list([frame for frame in each.stack if not frame.filename.startswith(_HIDDEN)])
        todo += [other for other in (each.__cause__, each.__context__, *(each.exceptions or ())) if other is not None]
    return printable_lines(_redacted("".join(root.format()).rstrip("\n")))


def _redacted(text: str) -> str:
    """Redact the connection strings that a settings module's source lines and errors often contain."""
    urls = re.findall(r"\b\w[\w+.-]{0,31}://[^\s'\"]+", text)
    quoted = re.findall(r"(?<=['\"])\w+=[^\n'\"]*(?=['\"])", text)
    return redact_in(text, [each for each in (*urls, *quoted) if "@" in each or has_password_option(each)])
