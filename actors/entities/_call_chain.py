"""Connect requests to entities with the asks of actors, so that a cycle through both raises `AskCycle`.

Actor asks carry nothing for this. Each one knows its sender, so the chain is followed backward when an actor asks an
entity.
"""

from trio.lowlevel import current_task, in_trio_task

from actors._model.core._current import current_cell
from actors._model.core._deadlock import must_await
lazy from actors._model.core._cell import Cell

from ._runtime._activation import Activation, EntityActor


def calling_turn() -> Activation | None:
    """Like `waiting_turn`, for the current task, or for a thread that an entity's handler has started."""
    cell = current_cell()
    return waiting_turn(cell) if cell is not None and (isinstance(cell.target, EntityActor) or in_trio_task()) else None


def waiting_turn(asker: Cell) -> Activation | None:
    """Return the entity whose turn waits for the current task of `asker`, directly or through the asks of actors."""
    cell = asker
    while not isinstance(cell.target, EntityActor):  # The wait-for graph has no cycles, so this ends.
        ask = None if cell.current is None else cell.current[2]
        if ask is None or ask.done or ask.abandoned or (sender := ask.sender) is None:
            return None
        if cell is asker and not must_await(cell, current_task()):
            return None
        if not isinstance(sender.target, EntityActor) and (sender.waits is None or ask not in sender.waits.asks):
            return None  # A background task made the ask.
        cell = sender
    return cell.target.activation
