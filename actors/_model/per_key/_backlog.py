"""Pass the queued messages of an actor that stops itself to the next actor of its key.

Invariant: Passing on ends. A message is passed on a second time only by an actor that has used up another one.

Rejected: Passing on each message once in any case. Of two checkouts in one queue, the second would lose what follows.
"""

from collections.abc import Callable

from actors._model.core._deferred import sender_of
from actors._model.mailbox._envelopes import MessageEnvelope, mark_of, marked, needs_processing, uncharge
lazy from actors._model.core._cell import Cell


def is_for_key(cell: Cell, item: MessageEnvelope) -> bool:
    """Return whether the message is meant for the key, and not for this one actor.

    A broadcast would revive every key that has finished, and a stashed message or the actor's own would return forever.
    """
    sender = sender_of(item)
    actor = None if sender is None else sender.local_actor
    is_own = actor is not None and cell in actor.lineage()
    return needs_processing(item) and mark_of(item) != "pinned" and not is_own


def pass_on_backlog(cell: Cell, successor: Callable[[], Cell]) -> None:
    """Close the mailbox, and move the key's messages ahead of those that `successor` has got since."""
    has_progress = any(is_for_key(cell, item) for item in cell.handling())
    told: list[MessageEnvelope] = []

    def may_pass_on(item: MessageEnvelope) -> bool:
        return is_for_key(cell, item) and (has_progress or mark_of(item) != "passed")

    def pass_on(item: MessageEnvelope) -> None:
        if (ask := item[2]) is None:
            told.append(marked(item, "passed"))
            return
        uncharge(item)
        error = cell.stopped_error("discarded")  # An ask belongs to one actor, so `PerKey.ask` sends a new one.
        error.pass_on_ = "always" if has_progress else "once"
        ask.fail(error)

    cell.end("drain", explicit=False)
    cell.mailbox.remove_all(may_pass_on, pass_on)
    if told:
        heir = successor()
        heir.mailbox.put_back(told)
        if heir.ending not in (None, "drain"):
            heir.mailbox.flush("stopped")
