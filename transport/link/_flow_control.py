"""Sans-I/O, credit-based flow control for the bulk lane."""

from __future__ import annotations

from typing import final


@final
class ReceiveWindow:
    """The receive window of the bulk lane.

    Credit for held bytes is withheld until they are released, so a slow consumer applies backpressure to the bulk lane
    without blocking the control lane.
    """

    __slots__ = ("_held", "_received", "_size")

    def __init__(self, size: int) -> None:
        self._size = size
        self._received = 0
        """Bytes received for which no credit has been returned."""
        self._held = 0

    def record(self, size: int) -> bool:
        """Record received bytes. Return False if the peer exceeded its credit."""
        self._received += size
        return self._received <= self._size

    def hold(self, size: int) -> None:
        self._held += size

    def let_go(self, size: int) -> None:
        self._held = max(0, self._held - size)

    @property
    def due(self) -> int:
        """The credit to return, or 0 until it reaches half of the window that is not held."""
        free = self._received - self._held
        return free if free > 0 and free >= (self._size - self._held) // 2 else 0

    def grant(self) -> int:
        """Return the credit that is due, and mark it as granted."""
        due = self.due
        self._received -= due
        return due
