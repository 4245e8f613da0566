"""Report the messages that a group or topic cannot deliver, because a shutdown has stopped their recipients first."""

import weakref
from typing import Any, final

from actors._model.core._current import current_cell, handled_item
from actors._model.core._deferred import sender_of
from actors._model.core._internals import cell_of
from actors._model.stopping._losses import has_stopped_too_early, note_dropped
from actors._model.stopping._origin import origin_of
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._ref import Ref
lazy from actors._model.core._system_core import SystemCore


@final
class Departures:
    """The actors that the latest shutdown has removed from a group or topic, which may outlive the system."""

    __slots__ = ("_audience", "_count", "_drained", "_system")

    def __init__(self, kind: str, name: str) -> None:
        self._audience = f"a recipient of {kind} {name!r}"
        self._count = 0
        self._drained: set[str] = set()
        """The `Body.kind` of those that were not stopped explicitly and are not temporary."""
        self._system: weakref.ref[SystemCore] | None = None

    def add(self, ref: Ref[Any]) -> None:
        """Count `ref`, if it has left because of its system's shutdown."""
        cell = cell_of(ref)
        if cell.system.is_shutting_down_ and cell.stop_target.stop_requested:
            if self._system is None or self._system() is not cell.system:
                self._count, self._drained, self._system = 0, set(), weakref.ref(cell.system)
            self._count += 1
            if has_stopped_too_early(cell.stop_target) and cell.mailbox.closed:
                self._drained.add(cell.body.kind)

    @property
    def has_drained(self) -> bool:
        """Whether a shutdown that is still in progress has removed an actor."""
        system = None if self._system is None else self._system()
        return bool(self._drained) and system is not None and system.report is None

    def note_missed(self) -> None:
        """Report that those actors do not get the message that is being sent."""
        system = None if self._system is None else self._system()
        if system is not None and system.report is None:
            sender = current_cell()
            note_dropped(system, self._audience, sender, self._count, is_unhealthy=self._is_loss(system, sender))

    def _is_loss(self, system: SystemCore, sender: Cell | None) -> bool:
        """Return False for new input, and for a notice to actors of one class that another of them has stopped."""
        if sender is None or sender.exit is not None:
            return bool(self._drained)
        if origin_of(sender, system) == "task":
            return False
        cause = None if (item := handled_item(sender)) is None else sender_of(item)
        return bool(self._drained - {each.body.kind for each in (sender, cause) if each is not None})
