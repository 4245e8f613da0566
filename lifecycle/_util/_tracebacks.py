"""Show where an application's exception was raised, however its class behaves."""

from __future__ import annotations

import sys
import traceback
from typing import TYPE_CHECKING, Any, Final

from ._exception_tree import leaves, members, related
from ._text import error_text, printable, try_format

if TYPE_CHECKING:
    from types import FrameType

_FRAMEWORK: Final = frozenset(["actors", "leases", "lifecycle", "transport", "trio", "outcome"])


def frames_of(error: BaseException) -> list[tuple[FrameType, int]]:
    """Return the frames and lines of a traceback, outermost first. That of a group continues in its first member."""
    first = leaves(error)[0]
    outer = () if first is error else traceback.walk_tb(error.__traceback__)
    return [*outer, *traceback.walk_tb(first.__traceback__)]


def application_line(error: BaseException) -> str | None:
    """Return the application's innermost line in the traceback, as `FILE:LINE in FUNCTION`, if there is one."""
    if isinstance(cause := leaves(error)[0].__cause__, StopIteration):
        error = cause  # Python has replaced it, and only it has the frames below the coroutine.
    found = [
        (package, frame.f_code, line)
        for frame, line in frames_of(error)
        if (package := str(frame.f_globals.get("__name__")).partition(".")[0]) not in _FRAMEWORK
        and package not in sys.stdlib_module_names
    ]
    for package, code, line in reversed(found):
        # The application may be installed like its libraries. It is then the package that Tenure has called.
        if package == found[0][0] or "-packages" not in code.co_filename:
            return printable(f"{code.co_filename}:{line} in {code.co_name}")
    return None


def formattable(error: BaseException) -> BaseException:
    """Return `error`, or a plain copy if the `traceback` module would fail on it or omit a part of it.

    That module reads `__notes__`, which reaches a `__getattr__`, and it tests the truth value of each exception. The
    copy has the same class names, messages, tracebacks, causes and members.
    """
    originals = related(error)
    if all(try_format(_truth, each) == "True" for each in originals) and try_format(_formatted, error) is not None:
        return error
    copies: dict[int, BaseException] = {}
    todo = [*originals]
    while todo:  # Iterative, because groups can be nested beyond the recursion limit.
        if missing := [each for each in members(todo[-1]) if id(each) not in copies]:
            todo += missing
        elif id(original := todo.pop()) not in copies:
            copies[id(original)] = _plain_copy(original, [copies[id(each)] for each in members(original)])
    for original in originals:
        copy = copies[id(original)]
        copy.__cause__, copy.__context__ = copies.get(id(original.__cause__)), copies.get(id(original.__context__))
        copy.__suppress_context__ = original.__suppress_context__
    return copies[id(error)]


def _truth(error: BaseException) -> str:
    return str(bool(error))


def _formatted(error: BaseException) -> str:
    return "".join(traceback.format_exception(error))


def _plain_copy(error: BaseException, copied_members: list[BaseException]) -> BaseException:
    cls, text = type(error), error_text(error)
    base = ExceptionGroup if copied_members else Exception
    namespace = {"__module__": cls.__module__, "__qualname__": cls.__qualname__, "__str__": lambda _: text}  # pyright: ignore[reportUnknownLambdaType, reportUnknownVariableType]
    made: Any = type(cls.__name__, (base,), namespace)  # pyright: ignore[reportUnknownArgumentType]
    copy: BaseException = made(text, copied_members)
    return copy.with_traceback(error.__traceback__)
