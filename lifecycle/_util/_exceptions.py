"""Helpers for inspecting exception groups and cancellations."""

from __future__ import annotations

from traceback import walk_tb
from typing import cast

import trio


def split_cancelled(exc: BaseException) -> tuple[BaseException | None, BaseException | None]:
    """Split an exception into its `trio.Cancelled` part and the rest."""
    if isinstance(exc, trio.Cancelled):
        return exc, None
    if isinstance(exc, BaseExceptionGroup):
        return cast("BaseExceptionGroup[BaseException]", exc).split(trio.Cancelled)
    return None, exc


def leaves(exc: BaseException) -> list[BaseException]:
    """Flatten nested exception groups in order. A plain exception gives a one-element list."""
    found: list[BaseException] = []
    todo = [exc]
    while todo:
        item = todo.pop()
        if isinstance(item, BaseExceptionGroup):
            todo.extend(reversed(cast("BaseExceptionGroup[BaseException]", item).exceptions))
        else:
            found.append(item)
    return found


def interrupted_error(cancelled: BaseException) -> Exception | None:
    """Return the exception that was being handled when `cancelled` was raised, if any.

    Cancelling an `await` in a `finally` or `except` block replaces that exception, and Trio then discards both.
    """
    for leaf in leaves(cancelled):
        error = leaf.__context__ if isinstance(leaf, trio.Cancelled) else None
        unwound = [cancelled, leaf]
        while isinstance(error, trio.Cancelled):
            unwound.append(error)
            error = error.__context__
        if isinstance(error, Exception) and not isinstance(error, trio.WouldBlock) and error.__traceback__:
            handler = error.__traceback__.tb_frame
            # Skip Trio's own control flow, and exceptions of other code: Trio creates `Cancelled` on the stack of
            # the task that cancels, so the context may be whatever that task was handling.
            in_task = any(frame is handler for exc in unwound for frame, _ in walk_tb(exc.__traceback__))
            if in_task and not handler.f_globals.get("__name__", "").startswith("trio."):
                return error
    return None
