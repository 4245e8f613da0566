"""Track the asks that block an actor, and cancel the handlers of abandoned asks."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, final

from actors._errors import AskCycle

from ._deadlock import check_wait

if TYPE_CHECKING:
    import trio

    from ._cell import Cell
    from ._reply import Ask


@final
class PendingAsks:
    """The asks that block one actor. There can be several if a handler opens a nursery."""

    __slots__ = ("_asks",)

    def __init__(self) -> None:
        self._asks: dict[Ask, None] = {}

    def __len__(self) -> int:
        return len(self._asks)

    def begin(self, asker: Cell, ask: Ask) -> None:
        """Record that `asker` is about to wait for `ask`. Raise `AskCycle` if that would deadlock."""
        target = ask.cell
        if target is asker:
            raise AskCycle((asker.path, asker.path))
        if target.mailbox.waiter is None and (target.asks or target.extras_if_any is not None):
            check_wait(asker, [(target,)])
        self.add(ask)

    def add(self, ask: Ask) -> None:
        """Record `ask` without checking for deadlock."""
        self._asks[ask] = None

    def remove(self, ask: Ask) -> None:
        """Remove an ask that was answered or cancelled."""
        del self._asks[ask]

    def targets(self) -> list[Cell]:
        """Return the actors that block this one. An actor that deferred its reply does not count."""
        return [ask.cell for ask in self._asks if not (ask.done or ask.deferred)]


@final
class CancellationQueue:
    """A queue that cancels the handlers of abandoned asks without recursion.

    Cancelling a handler abandons its own ask, which cancels the next handler. Such a chain can exceed Python's
    recursion limit.
    """

    __slots__ = ("_busy", "_todo")

    def __init__(self) -> None:
        self._todo: deque[trio.CancelScope] = deque()
        self._busy = False

    def cancel(self, scope: trio.CancelScope) -> None:
        """Cancel `scope` now, or after the cancellation that is in progress."""
        self._todo.append(scope)
        if self._busy:
            return
        self._busy = True
        try:
            while self._todo:
                self._todo.popleft().cancel()
        finally:
            self._busy = False
