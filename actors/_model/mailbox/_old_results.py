"""Recognize what the children of an ended instance send to its mailbox as the results of that instance's work.

The next instance sends its work again, so it would count those results twice. Any other message is kept for it, because
nobody would repeat it: input that a child reads by itself, and the results of other actors' messages.
"""

from trio.lowlevel import Task

from actors._model.core._current import SERVICE_OWNER, handled_item
from actors._model.core._deferred import sender_of
from actors._model.stopping._origin import origin_of
from actors._model.stopping._work import is_internal
lazy from actors._model.core._cell import Cell

from ._envelopes import INLINE, MessageEnvelope, needs_processing


def is_old_result(parent: Cell, item: MessageEnvelope, task: Task | None = None) -> bool:
    """Return whether `item`, which `task` or else the running code sends, is such a result."""
    _, sender, ask = item
    child = None if sender is None else sender.local_actor
    if child is None or child is parent or ask is not None or parent not in child.lineage():
        return False
    if not needs_processing(item):
        return False
    origin = origin_of(child, parent.system, task)
    if origin != "handler":
        is_service_task = (SERVICE_OWNER.get() if task is None else task.context.get(SERVICE_OWNER)) is child
        return is_service_task or (origin == "hook" and child.ending is not None)
    handled = handled_item(child)
    if handled is None or not needs_processing(handled):  # A job or a timer brings new input.
        return False
    cause = sender_of(handled)
    requester = None if cause is None else cause.local_actor
    if requester is parent or requester is None:
        return requester is parent
    # A connection gets its client's requests as asks, and a worker passes on jobs. Their senders get a confirmation.
    is_told = handled[2] is None and handled[1] is not INLINE
    return is_told and not is_internal(requester) and parent in requester.lineage()
