"""Connect requests to entities with the asks of actors, so that a cycle through both raises `AskCycle`.

Actor asks carry nothing for this. Each one knows its sender, so the chain is followed backward when an actor asks an
entity.
"""

from collections.abc import Iterable

from trio.lowlevel import Task, current_task, in_trio_task

from actors._model.core._current import call_of, current_cell
from actors._model.core._deadlock import must_await
lazy from actors._model.core._calls._call import RunningCall
lazy from actors._model.core._calls._stream_ask import StreamAsk
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._reply import Ask
lazy from actors._model.mailbox._envelopes import MessageEnvelope

from ._runtime._activation import Activation, EntityActor


def calling_turn() -> Activation | None:
    """Like `waiting_turn`, for the current task, or for a thread that an entity's handler has started."""
    cell = current_cell()
    return waiting_turn(cell) if cell is not None and (isinstance(cell.target, EntityActor) or in_trio_task()) else None


def waiting_turn(asker: Cell) -> Activation | None:
    """Return the entity whose turn waits for the current task of `asker`, directly or through the asks of actors."""
    if isinstance(asker.target, EntityActor):
        return asker.target.activation
    if not asker.is_handling:
        return None
    call = call_of(asker)
    items = _held_up_by_task(asker, current_task(), () if call is None else (call,))
    while items:  # Each ask is older than the one that has led to it, so this ends.
        ask = items.pop()[2]
        if ask is None or ask.done or ask.abandoned or (sender := ask.sender) is None:
            continue
        if isinstance(sender.target, EntityActor):
            return sender.target.activation
        items += _held_up_by_ask(sender, ask)
    return None


def _held_up_by_task(cell: Cell, task: Task, calls: Iterable[RunningCall]) -> list[MessageEnvelope]:
    """Return the messages that `cell` cannot answer while `task` is blocked, in its loop or in one of `calls`."""
    if (call := next((each for each in calls if each.encloses(task)), None)) is not None:
        return list(call.items)
    return [cell.current] if cell.current is not None and must_await(cell, task) else []


def _held_up_by_ask(sender: Cell, ask: Ask) -> list[MessageEnvelope]:
    """Return the messages that `sender` cannot answer before its `ask` ends. None, if a background task has made it."""
    calls = () if sender.calls is None else sender.calls.running
    if ask.takes_items and isinstance(ask, StreamAsk):  # Its consumer is blocked only while it waits for an item.
        return _held_up_by_task(sender, ask.reader.task, calls) if isinstance(ask.reader.task, Task) else []
    if sender.task is not None and sender.waits is not None and ask in sender.waits.asks:
        return _held_up_by_task(sender, sender.task, calls)
    return [item for call in calls if call.waits is not None and ask in call.waits.asks for item in call.items]
