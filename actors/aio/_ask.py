"""`ask` from asyncio, with inline dispatch."""

from __future__ import annotations

import asyncio
from threading import get_ident
from typing import TYPE_CHECKING, TypeVar

from trio.lowlevel import in_trio_task

from actors._core._current import current_cell
from actors._core._ref import Ref
from actors._mailbox._queue import INLINE

from ._to_trio import call

if TYPE_CHECKING:
    from actors._core._message import Asked

M = TypeVar("M")
R = TypeVar("R")


async def ask(ref: Ref[M], msg: Asked[M, R], /) -> R:
    """Send a request from asyncio and return the reply, with the errors and cancellation of `call(ref.ask(msg))`.

    This is faster than `call` for an idle actor with a `def` handler, which runs inline on the caller's stack. It is
    then outside any Trio task, so spawn the actor with `inline=False` if such a handler enters a cancel scope, calls
    `trio.lowlevel.current_task` or creates AnyIO objects. On Trio, this is `ref.ask(msg)`.
    """
    if in_trio_task():
        return await ref.ask(msg)
    if type(ref) is not Ref or ref.box_.slice.thread != get_ident() or current_cell() is not None:
        return await call(ref.ask(msg))
    box = ref.box_
    box.slice.left -= 1
    if box.slice.left < 0:  # a loop of inline asks must not starve the event loop
        box.slice.renew()
        await asyncio.sleep(0)
    handler = None if box.waiter is None else box.inline.get(type(msg))
    if handler is None:
        return await call(ref.ask(msg))
    # The rest mirrors `Ref.ask`, where a shared function would slow the hottest path of the actor model.
    cell = box.cell
    cell.current = item = (msg, INLINE, None)
    try:
        value: R = cell.vars.run(handler, cell.target, msg)
    except BaseException as exc:  # noqa: ASYNC103 (crashed_inline re-raises)
        cell.crashed_inline(item, exc)
    else:
        if cell.current is item:
            cell.current = None
            cell.handled += 1
            return value
        del value  # holding the `Later` here would prevent its collection
    reply: R = await call(cell.deferred_inline().wait())
    return reply
