"""Report the messages that a group or topic cannot deliver, because a shutdown has stopped their recipients first."""

from __future__ import annotations

import weakref
from typing import TYPE_CHECKING, Any, final

from actors._core._cell import note_discarded
from actors._core._current import current_cell

if TYPE_CHECKING:
    from actors._core._ref import Ref
    from actors._core._system import System


@final
class Departures:
    """The number of actors that the latest shutdown has removed from a group or topic, which may outlive the system."""

    __slots__ = ("_count", "_system")

    def __init__(self) -> None:
        self._count = 0
        self._system: weakref.ref[System] | None = None

    def add(self, ref: Ref[Any]) -> None:
        """Count `ref`, if it has left because of its system's shutdown."""
        cell = ref.mailbox_.cell
        if cell.system.is_shutting_down_ and cell.stop_target.stop_requested:
            if self._system is None or self._system() is not cell.system:
                self._count, self._system = 0, weakref.ref(cell.system)
            self._count += 1

    def note_missed(self, kind: str, name: str) -> None:
        """Report that those actors do not get the message that is being sent."""
        system = None if self._system is None else self._system()
        if system is not None and system.report is None:
            note_discarded(system, f"a recipient of {kind} {name!r}", current_cell(), self._count)
