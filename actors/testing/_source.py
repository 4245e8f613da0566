"""Look at the source of a stack frame, to tell what a test, host or thread is in the middle of."""

import ast
import linecache
import threading
from collections import ChainMap
from functools import lru_cache
from itertools import dropwhile, pairwise
from traceback import walk_stack, walk_tb
from types import FrameType
from typing import Any, Final, NamedTuple

import trio

from lifecycle import leaves
from lifecycle._util._exception_tree import related_errors
from lifecycle._util._frames import caller_frame
from lifecycle._util._tracebacks import is_library, module_of

KIT: Final = __name__.rpartition(".")[0]
IN_FIXTURE: Final = "an await"
"""The `interruption_site` of a test whose system belongs to a fixture, so that its line is unknown."""
_LOCKS: Final = (type(threading.Lock()), type(threading.RLock()), threading.Condition, threading.Semaphore)


class Enclosing(NamedTuple):
    """A statement around a line, and its block that holds the line. `block` is empty if none does."""

    node: ast.AST
    block: str


def enclosing_statements(frame: FrameType, line: int) -> list[Enclosing]:
    """Return the innermost function around `line` and its statements around it, outermost first.

    The list is empty if the source is unavailable.
    """
    found: list[Enclosing] = []
    node: ast.AST | None = _parse("".join(linecache.getlines(frame.f_code.co_filename, frame.f_globals)))
    while node is not None:
        block, inner = _child_at(node, line)
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            found = [Enclosing(node, block)]
        elif found:
            found.append(Enclosing(node, block))
        node = inner
    return found


@lru_cache(maxsize=64)
def _parse(source: str) -> ast.AST | None:
    try:
        return ast.parse(source)
    except SyntaxError, ValueError:  # The file has changed since it was imported.
        return None


def _child_at(node: ast.AST, line: int) -> tuple[str, ast.AST | None]:
    for block in ("body", "orelse", "finalbody", "handlers", "cases"):
        children: list[ast.stmt] = getattr(node, block, [])
        for child in children:
            first = child.pattern if isinstance(child, ast.match_case) else child
            last = child.body[-1] if isinstance(child, ast.match_case) else child
            if first.lineno <= line <= (last.end_lineno or 0):
                return block, child
    return "", None


def evaluate(frame: FrameType, expression: ast.expr) -> Any:
    """Return the value of a name, an attribute or a tuple of those in `frame`. Anything else gives None."""
    match expression:
        case ast.Name(id=name):
            return ChainMap(dict(frame.f_locals), frame.f_globals, frame.f_builtins).get(name)
        case ast.Attribute(value=owner, attr=name):
            return getattr(evaluate(frame, owner), name, None)
        case ast.Tuple(elts=members):
            return tuple(evaluate(frame, member) for member in members)
        case _:
            return None


def holds_lock() -> bool:
    """Return whether the calling thread's application code is inside `with lock:`."""
    return any(
        isinstance(evaluate(frame, item.context_expr), _LOCKS)
        for frame, line in walk_stack(caller_frame())
        if not is_library(frame)
        for node, _ in enclosing_statements(frame, line)
        if isinstance(node, ast.With)
        for item in node.items
    )


def skipped_assertion(error: BaseException) -> str | None:
    """Return the location of an `assert` that `error` skipped on its way out of a runtime's or system's block."""
    if any(module_of(frame) == f"{KIT}._open" for frame, _ in walk_tb(error.__traceback__)):
        return None  # `open_test_system` has a stricter rule.
    opener = next((frame for frame, _ in walk_tb(error.__traceback__) if not is_library(frame)), None)
    for each in related_errors(error):
        for frame, line in dropwhile(lambda entry: entry[0] is not opener, walk_tb(each.__traceback__)):
            nodes = [] if is_library(frame) else [node for node, _ in enclosing_statements(frame, line)]
            if frame is opener:  # The code after the block does run.
                nodes = [node for node in nodes if _opens(node, "open_system", "open_runtime")][-1:]
            for node in ast.walk(nodes[0]) if nodes else ():
                if isinstance(node, ast.Assert) and node.lineno >= line > getattr(nodes[0], "lineno", 0):
                    return f"{frame.f_code.co_filename}:{node.lineno}"
    return None


def interruption_site(error: BaseException) -> str | None:
    """Return where `error` ended a test's block, or None if it only cancelled the wait in the block's last line."""
    ours = ("contextlib", "outcome", "pytest_trio", "_tenure", KIT)
    test = next((frame for frame, _ in walk_tb(error.__traceback__) if not module_of(frame).startswith(ours)), None)
    if test is None or module_of(test).startswith("trio."):  # A fixture, which is cancelled apart from its test.
        return IN_FIXTURE
    is_cancellation = all(isinstance(each, trio.Cancelled) for each in leaves(error))
    # Cleanup may have replaced or wrapped the cancellation that ended the block. The original comes last.
    for each in reversed(list(related_errors(error))):
        frames = list(dropwhile(lambda entry: entry[0] is not test, walk_tb(each.__traceback__)))
        for (frame, line), (callee, _) in pairwise(frames):
            if not (is_cancellation and _is_last_wait(frame, line, callee)):
                return f"{frame.f_code.co_filename}:{line}"
            if is_library(callee):
                break
    return None if is_cancellation else "a raise statement"


def _opens(node: ast.AST, *functions: str) -> bool:
    """Return whether `node` is an `async with` statement that calls one of `functions`."""
    items = node.items if isinstance(node, ast.AsyncWith) else []
    return any(f"{function}(" in ast.unparse(item) for item in items for function in functions)


def _is_last_wait(frame: FrameType, line: int, callee: FrameType) -> bool:
    """Return whether `frame` waits for `callee` at the very end of its function or `open_test_system` block."""
    statements = [each.node for each in enclosing_statements(frame, line)]
    if not statements or module_of(callee).startswith(KIT):  # Probes and `eventually` are assertions.
        return False
    inner = statements[-1]
    if isinstance(inner, ast.AsyncWith):
        if callee.f_code.co_name != "__aexit__" or module_of(callee).startswith("trio."):  # A nursery has more to run.
            return False
    elif isinstance(inner, ast.Expr):
        statements.pop()
    else:
        return False
    for node in reversed(statements):
        if not isinstance(node, ast.AsyncWith | ast.AsyncFunctionDef) or inner not in (node, node.body[-1]):
            return False
        if _opens(node, "open_test_system"):
            break
        inner = node
    return True
