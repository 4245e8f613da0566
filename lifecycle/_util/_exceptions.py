"""Helpers for inspecting exception groups and cancellations."""

import operator
import signal
import sys
import threading
from collections.abc import Iterator
from itertools import pairwise
from traceback import walk_tb
from types import FrameType, FunctionType, TracebackType
from typing import cast

import trio

from ._callables import call_target
from ._exception_tree import leaves as leaves, related as related
from ._text import describe_error

_TEST_TOOLS = ("_pytest.", "hypothesis.", "actors.testing.")
"""The packages that end a test with a `BaseException`. A supervisor that absorbed one would let the test pass."""


def split_cancelled(exc: BaseException) -> tuple[BaseException | None, BaseException | None]:
    """Split an exception into its `trio.Cancelled` part and the rest."""
    if isinstance(exc, trio.Cancelled):
        return exc, None
    if isinstance(exc, BaseExceptionGroup):
        return cast("BaseExceptionGroup[BaseException]", exc).split(trio.Cancelled)
    return None, exc


def clear_locals(exc: BaseException) -> None:
    """Give a handled exception tracebacks with the same files, functions and lines, but without variables.

    Call this after logging, because error trackers read the variables then. Otherwise they would live as long as the
    exception, which is often stored or part of a reference cycle.

    `traceback.clear_frames` is no substitute. It keeps closures and calling frames alive, and it closes a suspended
    coroutine that has caught the same exception.
    """
    for each in related(exc):
        copy = None
        for frame, line in reversed([*walk_tb(each.__traceback__)]):
            copy = TracebackType(copy, _empty_frame(frame), -1, line or 0)
        BaseException.with_traceback(each, copy)  # a frozen class refuses assignments


def _empty_frame(frame: FrameType) -> FrameType:
    code = frame.f_code
    stub = _stub.__code__.replace(
        co_filename=code.co_filename,
        co_name=code.co_name,
        co_qualname=code.co_qualname,
        co_firstlineno=code.co_firstlineno,
    )
    return cast("FrameType", FunctionType(stub, frame.f_globals)().gi_frame)


def _stub() -> Iterator[None]:
    yield


def is_from_signal(exc: BaseException) -> bool:
    """Return whether `exc` is a `KeyboardInterrupt` or `SystemExit` that the handler of SIGINT or SIGTERM raised.

    That asks the program to stop, whatever code it interrupted. One that the code raised itself is its own failure.
    """
    if not isinstance(exc, (KeyboardInterrupt, SystemExit)) or threading.current_thread() != threading.main_thread():
        return False
    handlers = [signal.getsignal(signal.SIGINT), signal.getsignal(signal.SIGTERM)]
    if isinstance(exc, KeyboardInterrupt) and signal.default_int_handler in handlers:
        return True  # It is written in C, so it leaves no frame. Trio and `asyncio.run` replace it.
    codes = [getattr(call_target(handler), "__code__", None) for handler in handlers]
    return any(frame.f_code in codes for frame, _ in walk_tb(exc.__traceback__))


def with_ordinary_errors(exc: BaseException, *, in_group: bool = False, exits: bool = False) -> BaseException:
    """Return `exc` with an `Exception` in place of each part that only looks like a request to stop the program.

    `ProcessPoolExecutor` raises its worker's `KeyboardInterrupt` or `SystemExit` in the parent. A nursery wraps the
    `GeneratorExit` of an async generator that yielded inside it. `asyncio.CancelledError` cancels no Trio task, and
    neither does another library's `BaseException`. If there is no such part, the result is `exc` itself. With `exits`,
    every `SystemExit` is such a part, unless it `is_from_signal`.

    Call this in the frame that has caught `exc`, or a `GeneratorExit` that closes that frame looks like a raised one.
    """
    result: BaseException
    if isinstance(exc, BaseExceptionGroup):
        group = cast("BaseExceptionGroup[BaseException]", exc)
        members = [with_ordinary_errors(member, in_group=True, exits=exits) for member in group.exceptions]
        # Unlike the group's own class, this one is an `Exception` if all its members are.
        result = BaseExceptionGroup(group.message, members)
        is_unchanged = all(map(operator.is_, members, group.exceptions, strict=True))
        if is_unchanged and isinstance(result, Exception) == isinstance(group, Exception):
            return group
        return result.with_traceback(group.__traceback__)
    if in_group and isinstance(exc, GeneratorExit):
        result = RuntimeError("A nursery caught GeneratorExit: an async generator must not yield inside a nursery.")
    elif isinstance(exc, (KeyboardInterrupt, SystemExit)) and type(exc.__cause__).__name__ == "_RemoteTraceback":
        result = ChildProcessError(f"A worker process raised {type(exc).__name__}")
    elif isinstance(exc, getattr(sys.modules.get("asyncio"), "CancelledError", ())):  # importing asyncio is slow
        result = RuntimeError("Code that runs on Trio raised asyncio.CancelledError. Catch it where it calls asyncio.")
    elif _must_propagate(exc) and not (exits and isinstance(exc, SystemExit) and not is_from_signal(exc)):
        return exc
    else:
        result = RuntimeError(f"Code raised a BaseException that is not an Exception ({describe_error(exc)})")
    result.__cause__ = exc
    return result.with_traceback(exc.__traceback__)


def _must_propagate(exc: BaseException) -> bool:
    if isinstance(exc, GeneratorExit):
        # Closing a coroutine raises a new one in each frame, so only one that was raised crosses several frames.
        return len({frame for frame, _ in walk_tb(exc.__traceback__)}) <= 1
    if isinstance(exc, (Exception, trio.Cancelled, KeyboardInterrupt, SystemExit)):
        return True
    return any(cls.__module__.startswith(_TEST_TOOLS) for cls in type(exc).__mro__)


def split_failure(exc: BaseException) -> tuple[Exception | None, BaseException | None]:
    """Split an exception into its ordinary errors, as `with_ordinary_errors` defines them, and the rest."""
    exc = with_ordinary_errors(exc)
    if isinstance(exc, Exception):
        return exc, None
    if isinstance(exc, BaseExceptionGroup):
        return cast("BaseExceptionGroup[BaseException]", exc).split(Exception)
    return None, exc


def mark_handled(error: Exception) -> None:
    """Call this before a long wait in an `except` block, whose cancellation would otherwise report `error` as lost."""
    error.is_handled_ = True  # type: ignore[attr-defined]


def interrupted_error(cancelled: BaseException) -> Exception | None:
    """Return the exception that was being handled when `cancelled` was raised, if any.

    Cancelling an `await` in a `finally` or `except` block replaces that exception, and Trio then discards both.
    """
    for error, _ in _replaced_by(cancelled):
        if isinstance(error, Exception) and not isinstance(error, trio.WouldBlock) and "is_handled_" not in vars(error):
            return error
    return None


def interrupted_exit(cancelled: BaseException | None) -> SystemExit | None:
    """Return the `sys.exit` that `cancelled` has replaced, as it does at the end of an `async with` block.

    Status 0 does not count, because it would hide the status of an unhealthy or interrupted program.
    """
    replaced = () if cancelled is None else _replaced_by(cancelled)
    uncaught = (error for error, first in replaced if not _may_be_caught_exit(error, first))
    errors = (error for group in uncaught for error in leaves(group))  # A nursery wraps it.
    return next((error for error in errors if isinstance(error, SystemExit) and error.code), None)


def _may_be_caught_exit(error: BaseException, cancelled: BaseException) -> bool:
    """Return whether `cancelled` may have been raised in an `except SystemExit` block, as around a Click command."""
    assert error.__traceback__ is not None
    handler = error.__traceback__.tb_frame
    frames = [frame for frame, _ in walk_tb(cancelled.__traceback__)]
    awaited = [callee.f_code.co_name for caller, callee in pairwise(frames) if caller is handler]
    was_leaving_async_with = awaited[-1:] == ["__aexit__"]
    return "SystemExit" in handler.f_code.co_names and not was_leaving_async_with


def _replaced_by(cancelled: BaseException) -> Iterator[tuple[BaseException, BaseException]]:
    """Yield each exception that `cancelled` has replaced, with the first `Cancelled` that was raised in its place."""
    for leaf in leaves(cancelled):
        error = leaf.__context__ if isinstance(leaf, trio.Cancelled) else None
        unwound = [cancelled, leaf]
        while isinstance(error, trio.Cancelled):
            unwound.append(error)
            error = error.__context__
        if error is not None and error.__traceback__:
            handler = error.__traceback__.tb_frame
            # Skip Trio's own control flow, and exceptions of other code: Trio creates `Cancelled` on the stack of
            # the task that cancels, so the context may be whatever that task was handling.
            in_task = any(frame is handler for exc in unwound for frame, _ in walk_tb(exc.__traceback__))
            if in_task and not handler.f_globals.get("__name__", "").startswith("trio."):
                yield error, unwound[-1]
