"""Show where an application's exception was raised, however its class behaves."""

import os
import re
import sys
import traceback
from collections.abc import Iterable
from itertools import pairwise
from types import FrameType
from typing import Any, Final

from ._exception_tree import is_worker_traceback, leaves, members, related
from ._text import MAX_TEXT, describe_error, error_text, printable, try_format

TENURE: Final = frozenset({"actors", "leases", "lifecycle", "transport"})
LIBRARIES: Final = TENURE | {"trio", "outcome"} | sys.stdlib_module_names
_LIBRARY_PATHS: Final = ("<", os.__file__.removesuffix("os.py"), __file__.rpartition("_util")[0])
_FORMATTED_FRAME: Final = re.compile(r'^[ |]*File "(.+)", line (\d+), in (.+)$', re.MULTILINE)

MAX_CHAIN: Final = 20
"""The longest chain of exceptions that a traceback shows in full. A group counts twice: `traceback` nests only ten."""
_KEPT_OUTER: Final = 2
_KEPT_INNER: Final = 5
_KEPT_MEMBERS: Final = 10


def module_of(frame: FrameType) -> str:
    """Return the name of the module whose code runs in `frame`."""
    return str(frame.f_globals.get("__name__", ""))


def is_library(frame: FrameType) -> bool:
    """Return whether `frame` belongs to Tenure, Trio or the standard library."""
    return package_of(frame) in LIBRARIES


def package_of(frame: FrameType) -> str:
    """Return the name of the top-level package whose code runs in `frame`."""
    return module_of(frame).partition(".")[0]


def application_frame(frames: Iterable[tuple[FrameType, int]]) -> tuple[FrameType, int] | None:
    """Return the application's innermost frame and line, if there is one. `frames` lists the outermost first."""
    found = [(frame, line) for frame, line in frames if not is_library(frame)]
    # Generated code, such as a method of a dataclass, has no source file. Neither has a program from `python -c`.
    found = [(frame, line) for frame, line in found if not frame.f_code.co_filename.startswith("<")] or found
    for frame, line in reversed(found):
        # The application may be installed like its libraries. It is then the package that Tenure has called.
        if package_of(frame) == package_of(found[0][0]) or "-packages" not in frame.f_code.co_filename:
            return frame, line
    return None


def frames_of(error: BaseException) -> list[tuple[FrameType, int]]:
    """Return the frames and lines of a traceback, outermost first. That of a group continues in its first member."""
    first = leaves(error)[0]
    outer = () if first is error else traceback.walk_tb(error.__traceback__)
    return [*outer, *traceback.walk_tb(first.__traceback__)]


def application_line(error: BaseException) -> str | None:
    """Return the application's line that raised `error` or else its cause, as `FILE:LINE in FUNCTION`, if known."""
    if is_worker_traceback(error.__cause__) and isinstance(sent := getattr(error.__cause__, "location", None), str):
        return sent
    cause = leaves(error)[0].__cause__
    if cause is not None and is_worker_traceback(cause):
        for file, line, function in reversed(_FORMATTED_FRAME.findall(error_text(cause)[:MAX_TEXT])):
            if "-packages" not in file and not file.startswith(_LIBRARY_PATHS):
                return printable(f"{file}:{line} in {function}")
    # Python replaces a `StopIteration`, and only the original has the frames below the coroutine.
    for each in (cause, error) if isinstance(cause, StopIteration) else (error, cause):
        if each is not None and (found := application_frame(frames_of(each))) is not None:
            frame, line = found
            return printable(f"{frame.f_code.co_filename}:{line} in {frame.f_code.co_name}")
    return None


def with_traceback_text(error: BaseException) -> tuple[BaseException, str]:
    """Return `error` and its formatted traceback, or a plain copy if `traceback` would fail on it or omit a part.

    That module reads `__notes__`, which reaches a `__getattr__`, and it tests the truth value of each exception. The
    copy has the same class names, messages, tracebacks, causes and members. That of a long chain has only its ends.
    """
    if is_long_chain(error):
        copy = _chain_ends(error)
        return copy, try_format(_formatted, copy) or describe_error(error)
    is_true = all(try_format(_truth, each) == "True" for each in related(error))
    if is_true and (text := try_format(_formatted, error)) is not None:
        return error, text
    copy = _plain_tree(error)
    return copy, try_format(_formatted, copy) or describe_error(copy)


def without_callers(text: str) -> str:
    """Remove the frames of Tenure, Trio and the standard library from the start of each traceback in `text`."""
    root = os.path.dirname(os.path.dirname(os.path.dirname(__file__)))
    folders = [re.escape(os.path.join(root, name, "")) for name in sorted(TENURE)]
    folders += [f"{re.escape(_LIBRARY_PATHS[1])}(?!.*-packages)", ".*-packages/(?:trio|outcome)/"]
    frame = f'  File "(?:{"|".join(folders)}).*\n(?:    .*\n)*'
    return re.sub(rf'(?m)(?<=^Traceback \(most recent call last\):\n)(?:{frame})+(?=  File ")', "", text)


def is_long_chain(error: BaseException) -> bool:
    """Return whether a full traceback would exceed `MAX_CHAIN`, or repeat groups, which can make it exponential."""
    seen: set[int] = set()
    repeats = 0
    todo = [(error, 1)]
    while todo:
        item, depth = todo.pop()
        repeats += id(item) in seen and bool(members(item))
        if depth > MAX_CHAIN or repeats > MAX_CHAIN:
            return True
        seen.add(id(item))
        if (previous := _previous(item)) is not None and id(previous) not in seen:
            todo.append((previous, depth + 1))
        todo += [(each, depth + 2) for each in reversed(members(item))]
    return False


def _previous(error: BaseException) -> BaseException | None:
    """Return the exception that a traceback shows above `error`."""
    return error.__context__ if error.__cause__ is None and not error.__suppress_context__ else error.__cause__


def _chain_ends(error: BaseException) -> BaseException:
    """Return a plain copy of the outermost and innermost links. The chain follows one member of each group."""
    found: dict[int, BaseException] = {}
    item: BaseException | None = error
    while item is not None and id(item) not in found:
        found[id(item)] = item
        inner, item = members(item), _previous(item)
        if inner:
            item = next((each for each in inner if members(each) or _previous(each) is not None), item)
    chain = [*found.values()]
    del chain[_KEPT_OUTER:-_KEPT_INNER]
    copies = [_plain_copy(each, [_plain_copy(one, []) for one in members(each)[:_KEPT_MEMBERS]]) for each in chain]
    for original, (copy, cause) in zip(chain, pairwise(copies), strict=False):
        setattr(copy, "__context__" if original.__cause__ is None and not members(original) else "__cause__", cause)
    if omitted := len(found) - len(chain):
        copies[_KEPT_OUTER].add_note(f"[{omitted} more in this chain of exceptions omitted]")
    return copies[0]


def _plain_tree(error: BaseException) -> BaseException:
    originals = related(error)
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


def _notes(error: BaseException) -> str:
    return "\n".join(vars(error)["__notes__"])


def _formatted(error: BaseException) -> str:
    return "".join(traceback.format_exception(error))


def _plain_copy(error: BaseException, copied_members: list[BaseException]) -> BaseException:
    cls, text = type(error), error_text(error)
    base = ExceptionGroup if copied_members else Exception
    namespace = {"__module__": cls.__module__, "__qualname__": cls.__qualname__, "__str__": lambda _: text}  # pyright: ignore[reportUnknownLambdaType, reportUnknownVariableType]
    made: Any = type(cls.__name__, (base,), namespace)  # pyright: ignore[reportUnknownArgumentType]
    copy: BaseException = made(text, copied_members)
    if notes := try_format(_notes, error):
        copy.add_note(notes)
    return copy.with_traceback(error.__traceback__)
