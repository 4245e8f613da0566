"""The context variables that say what the running code belongs to."""

from contextvars import ContextVar
from typing import Final

from lifecycle._util._fork import clear_in_child
lazy from actors._model.mailbox._envelopes import MessageEnvelope
lazy from lifecycle import TaskHandle

lazy from ._calls._call import RunningCall
lazy from ._calls._readers import Reader
lazy from ._cell import Cell
lazy from ._follow_ups import FollowUp

CURRENT: ContextVar[Cell | None] = ContextVar("tenure_actor", default=None)
clear_in_child(CURRENT)
"""Set in each actor's task, and inherited by its background tasks."""

current_cell = CURRENT.get

SERVICE_OWNER: ContextVar[Cell | None] = ContextVar("tenure_service_owner", default=None)
"""In a task of `ActorContext.start_service`, its actor."""

CANCELLABLE_TASK: ContextVar[TaskHandle[object] | None] = ContextVar("tenure_cancellable_task", default=None)
"""In a task of `ActorContext.start_soon`, its handle."""

CURRENT_CALL: ContextVar[RunningCall | None] = ContextVar("tenure_call", default=None)
"""In a streaming, concurrent or batched method, its call. What the call starts inherits it; use `call_of`."""

READER: ContextVar[Reader | None] = ContextVar("tenure_reader", default=None)
"""In a task that reads a stream, and in the tasks that it starts, its `Reader`."""

current_reader = READER.get

READERS_IN_USE: Final[set[int]] = set()
"""The IDs of the readers of this process. It is cheaper to see that this is empty than to call `current_reader`."""


def call_of(cell: Cell) -> RunningCall | None:
    """Return the call of `cell` to which the running code belongs, if that has yet to answer its messages."""
    call = None if cell.calls is None else CURRENT_CALL.get()
    return call if call is not None and call.cell is cell and call.items else None


def follow_up_of(task: TaskHandle[object] | None) -> FollowUp | None:
    """Return the follow-up that a value of `CANCELLABLE_TASK` runs, if it is one."""
    return getattr(task, "follow_up_", None)


def handled_item(cell: Cell) -> MessageEnvelope | None:
    """Return the message that the running code of `cell` is handling. For a batch, that is the first."""
    return cell.current if (call := call_of(cell)) is None else call.items[0]
