"""Find the exceptions that a host has raised, but that are still waiting for its cleanup when the run ends.

Cancelling the host would replace them, and would raise new ones that say nothing about the test. So this looks at the
suspended tasks first. An exception that a frame holds outside its variables is passing through that frame's `finally`,
`with` or `except`. The source then tells whether the frame is handling it, and whether a caller will.
"""

import ast
import gc
from collections.abc import Iterator
from types import FrameType
from typing import Any

import trio

from actors.testing._source import enclosing_statements, evaluate
from lifecycle import leaves
from lifecycle._util._exceptions import split_cancelled
from lifecycle._util._tracebacks import is_library


def unwinding_errors(task: trio.lowlevel.Task, callers: tuple[FrameType, ...] = ()) -> Iterator[tuple[Exception, bool]]:
    """Yield the exceptions that will end `task` with True, and assertions that only Tenure will catch with False."""
    frames = callers
    for awaitable, frame in _suspended(task.coro):
        frames = (*frames, frame)
        for error in _held_errors(awaitable, frame):
            if not _is_handling(frame):
                yield from _uncaught(error, frames)
    for nursery in task.child_nurseries:
        # A nursery's errors pass only through the frames around it, but counting more frames errs toward passing.
        for error in getattr(nursery, "_pending_excs", ()):
            yield from _uncaught(error, frames)
        for child in sorted(nursery.child_tasks, key=lambda child: getattr(child, "_counter", 0)):
            yield from unwinding_errors(child, frames)


def _suspended(awaitable: Any) -> Iterator[tuple[object, FrameType]]:
    """Yield a coroutine and those that it awaits, with their frames. The message loop of an actor is a generator."""
    while True:
        if (frame := getattr(awaitable, "cr_frame", None)) is not None:
            yield awaitable, frame
            awaitable = awaitable.cr_await
        elif (frame := getattr(awaitable, "gi_frame", None)) is not None:
            yield awaitable, frame
            awaitable = awaitable.gi_yieldfrom
        else:
            return


def _held_errors(coroutine: object, frame: FrameType) -> list[BaseException]:
    held = [each for each in gc.get_referents(coroutine) if isinstance(each, BaseException)]
    for value in frame.f_locals.values() if held else ():
        if (index := next((index for index, each in enumerate(held) if each is value), None)) is not None:
            del held[index]
    return held[:1]


def _is_handling(frame: FrameType) -> bool:
    """Return whether `frame` waits in an `except` block that does not raise the exception again."""
    for node, _ in reversed(enclosing_statements(frame, frame.f_lineno)):
        if isinstance(node, ast.ExceptHandler):
            return not _raises_again(node)
    return False


def _raises_again(handler: ast.ExceptHandler) -> bool:
    return isinstance(last := handler.body[-1], ast.Raise) and last.exc is None


def _uncaught(raised: BaseException, frames: tuple[FrameType, ...]) -> Iterator[tuple[Exception, bool]]:
    error = split_cancelled(raised)[1]
    if not isinstance(error, Exception):
        return
    if not any(_catches(frame, error, default=True) for frame in frames if not _is_driver(frame)):
        yield error, True
    elif any(isinstance(each, AssertionError) for each in leaves(error)) and not any(
        _catches(frame, error, default=False) for frame in frames if not is_library(frame)
    ):
        yield error, False


def _is_driver(frame: FrameType) -> bool:
    """Return whether `frame` is the kit's own, which captures whatever the host raises."""
    return str(frame.f_globals.get("__name__")).startswith(("outcome", __name__.rpartition(".")[0]))


def _catches(frame: FrameType, error: Exception, *, default: bool) -> bool:
    """Return whether a statement around the frame's current line stops `error`, or `default` if that is unknown."""
    statements = enclosing_statements(frame, frame.f_lineno)
    for node, block in statements:
        expressions: list[ast.expr | None] = []
        if isinstance(node, ast.Try | ast.TryStar) and block == "body":
            expressions = [handler.type for handler in node.handlers if not _raises_again(handler)]
        elif isinstance(node, ast.With):
            calls = [item.context_expr for item in node.items if isinstance(item.context_expr, ast.Call)]
            catching = [call for call in calls if ast.unparse(call.func).lower().endswith(("suppress", "raises"))]
            expressions = [argument for call in catching for argument in call.args]
        for expression in expressions:
            kinds = BaseException if expression is None else evaluate(frame, expression)
            try:
                if any(isinstance(each, kinds) for each in (error, *leaves(error))):
                    return True
            except TypeError:  # The expression is not a plain name.
                return default
    return default and not statements
