"""The message loop's handler for all streaming, concurrent and batched methods."""

from typing import Any

import trio
from trio.lowlevel import checkpoint

from actors._model.core._execution import execution_of
lazy from actors._model.core._actor import Actor
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._handlers import CallHandler
lazy from actors._model.mailbox._envelopes import MessageEnvelope

from ._actor_calls import calls_of
from ._call import RunningCall
lazy from ._batches import collect_from_mailbox
lazy from ._slots import Slots


@trio.lowlevel.enable_ki_protection
async def handle_call(actor: Actor[Any], message: object) -> None:
    """Take the current message away from the loop. Queue it if its method is concurrent, and otherwise run it."""
    cell, execution = actor.context.cell_, execution_of(type(message))
    item, cell.current = cell.current, None
    assert item is not None
    calls = cell.calls or calls_of(cell)
    if execution.concurrent:
        slots = calls.slots or Slots(cell, calls)
        is_saturated = slots.add(execution, item)
        if is_saturated or cell.mailbox.data:
            await _queue_further_calls(cell, slots, type(message))
        if slots.unstarted:
            await slots.wait_until_begun()
    else:
        await _run_in_loop(cell, actor.handlers_.calls[execution], item)
    cell.handled -= 1  # The loop counts this return, but a call counts its own messages.


async def _queue_further_calls(cell: Cell, slots: Slots, kind: type[object]) -> None:
    """Under load, take the calls of each round together. Each ask to a parked loop would take a step of its own."""
    if cell.async_handlers.get(kind) is not handle_call:
        return  # A wrapper of the test kit must see each message.
    slots.add_following(kind)
    while not (cell.mailbox.depth or cell.signal):
        await checkpoint()
        if not slots.add_following(kind):
            return


async def _run_in_loop(cell: Cell, handler: CallHandler, item: MessageEnvelope) -> None:
    call = RunningCall(cell, calls_of(cell), handler, [item], trio.lowlevel.current_task(), trio.CancelScope())
    try:
        if not handler.execution.batch_size:
            with call.scope:
                await call.run()
        elif await collect_from_mailbox(call):
            await call.run()
    finally:
        call.end()
