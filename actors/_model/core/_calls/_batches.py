"""Collect the messages of a batch."""

from typing import Final

import trio
from trio.lowlevel import checkpoint

from actors._model.core._dispatch import dispatch_inline
from actors._model.mailbox._envelopes import is_abandoned
from actors._model.mailbox._queue import NO_HANDLERS, NONE_INLINE
lazy from actors._model.core._cell import Cell
lazy from actors._model.mailbox._envelopes import MessageEnvelope

lazy from ._call import RunningCall

ROUNDS: Final = 2
"""The rounds of the scheduler for which a batch waits even without a linger. An ask takes an idle actor's step, so the
other callers that are ready have not sent yet. After one round, some of them may still be behind the actor's task."""


def may_linger(cell: Cell) -> bool:
    """Return False if a batch must not wait for further items, because the actor is asked to stop or restart."""
    return not (cell.mailbox.closed or cell.mailbox.is_gated or cell.must_end_incarnation)


async def collect_from_mailbox(call: RunningCall) -> bool:
    """Add the messages of the method that come next in the mailbox. Return whether any caller is still there."""
    cell, box = call.cell, call.cell.mailbox
    try:
        for _ in range(ROUNDS):
            if not _take_next(call):
                break
            if not box.slice.dispatcher.skip_round():
                await checkpoint()
        if _take_next(call) and call.execution.linger:
            with trio.move_on_at(call.began + call.execution.linger):
                await _linger(call)
    except BaseException:
        _requeue(cell, call.take_items())
        raise
    items = call.take_items()
    call.add([item for item in items if (ask := item[2]) is None or not ask.abandoned])
    for item in filter(is_abandoned, items) if len(call.items) < len(items) else ():
        cell.skip(item)
    return bool(call.items)


async def _linger(call: RunningCall) -> None:
    """Wait for further items until the batch is full, or anything else concerns the actor."""
    cell, box = call.cell, call.cell.mailbox
    if box.inline is not NO_HANDLERS:
        box.inline = NONE_INLINE  # An inline ask would pass the items of the batch.
    try:
        while _take_next(call) and may_linger(cell):
            await box.park()
            await checkpoint()  # Otherwise each ask would take a step of this task.
    finally:
        if box.inline is not NO_HANDLERS:
            dispatch_inline(cell)


def _take_next(call: RunningCall) -> bool:
    """Move the method's messages from the front of the mailbox to the batch. Return whether more could follow."""
    cell, box, kind = call.cell, call.cell.mailbox, call.kind
    room, data = call.execution.batch_size - len(call.items), box.data
    if cell.signal is not None or box.control:
        return False
    items: list[MessageEnvelope] = []
    while room and data and type(data[0][0]) is kind and not box.control:
        if box.can_pop:
            items.append(data.popleft())
        elif (item := box.take()) is not None and type(item[0]) is kind:
            items.append(item)
        elif item is not None:  # It was behind a stale one.
            box.put_first(item)
        room -= 1
    call.add(items)
    return room > 0 and not box.depth


def _requeue(cell: Cell, items: list[MessageEnvelope]) -> None:
    """Give back the messages of a batch that has not begun, so that the next instance can take them."""
    if cell.ending in (None, "drain"):
        cell.mailbox.put_back(items)
        return
    for item in items:
        cell.discard(item, "killed" if cell.ending == "kill" else "stopped")
