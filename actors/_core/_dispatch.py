"""An inline ask for callers that must not block."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, TypeVar

from actors._mailbox._queue import INLINE

if TYPE_CHECKING:
    from ._message import Asked
    from ._ref import Ref

M = TypeVar("M")
R = TypeVar("R")


def try_ask_inline(ref: Ref[M], msg: Asked[M, R]) -> R | None:
    """Run the handler as `Ref.ask` would inline and return its reply. If that is not possible now, return None.

    Call this in the system's thread, for a handler that neither stashes nor defers. The caller is responsible for
    yielding to the scheduler. Raises `ActorCrashed`.
    """
    box = ref.box_
    handler = None if box.waiter is None else box.inline.get(type(msg))
    if handler is None:
        return None
    cell = box.cell
    cell.inline_expires_at = inf
    cell.current = item = (msg, INLINE, None)
    try:
        value: R = cell.vars.run(handler, cell.target, msg)
    except BaseException as exc:
        cell.crashed_inline(item, exc)
        raise
    assert cell.current is item, "the handler must not stash or defer the message"
    cell.current = None
    cell.handled += 1
    return value
