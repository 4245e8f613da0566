"""`EndedCell`: the form of a cell after its actor has terminated, which reference counting can free.

A live cell is in a reference cycle with its ref, its mailbox, its context and most of its optional parts. Those still
refer to the terminated cell, so they remain usable. The cell no longer owns them, and creates a ref, with a
closed mailbox, or a context on demand.

Rejected: Making the references to the cell weak. The hot paths read them for each message, and a proxy that has escaped
is not the cell for `is`, cannot be hashed and can expire.
"""

import weakref
from typing import Any, final

from actors._model.mailbox._queue import NO_HANDLERS, MessageQueue

from ._cell import Cell, create_mailbox
from ._current import CURRENT
from ._internals import queue_of
from ._ref import Ref
lazy from ._context import ActorContext


@final
class EndedCell(Cell):
    """A terminated actor. Only `break_cycles` makes one, by changing the class of a cell."""

    __slots__ = ()

    @property
    def ref(self) -> Ref[Any]:
        """The ref that anyone still holds, or else a new one."""
        spec, weak = self.remains
        if weak is None or (ref := weak()) is None:
            ref = Ref[Any](create_mailbox(spec, self))
            queue_of(ref).close()
            self.remains = spec, weakref.ref(ref)
        return ref

    @property
    def mailbox(self) -> MessageQueue:  # type: ignore[override]  # pyright: ignore[reportIncompatibleVariableOverride]
        return queue_of(self.ref)

    @property
    def context(self) -> ActorContext[Any]:
        return self.system.new_context_(self)


def break_cycles(cell: Cell) -> None:
    """Remove the references from a terminated actor to everything that refers back to it."""
    cell.remains = cell.mailbox.spec, None if cell.ref_ is None else weakref.ref(cell.ref_)
    del cell.mailbox
    cell.ref_ = cell.context_ = cell.children = cell.deferred = cell.calls = cell.supervisor = None
    cell.sync_handlers = cell.async_handlers = NO_HANDLERS  # Those with a budget or tracer are closures.
    if cell.links is not None and cell.links.stands_for == ():  # Otherwise a watcher's mailbox still reads them.
        cell.links = None
    cell.body = cell.body.without_state()
    cell.__class__ = EndedCell
    if CURRENT.get() is cell:  # an abandoned coroutine is closed in another context
        CURRENT.set(None)
