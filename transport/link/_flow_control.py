"""What a peer may send in the bulk lane. Plain."""

from __future__ import annotations

from typing import final


@final
class ReceiveWindow:
    """Counts the bytes that came in the bulk lane, and says when to grant as many again.

    Bytes that are held back (`hold`) are not granted until they are let go of: so a slow consumer slows the sender, and
    nothing else on the link.
    """

    __slots__ = ("_held", "_received", "_size")

    def __init__(self, size: int) -> None:
        self._size = size
        self._received = 0
        """Bytes that came and have not been granted again."""
        self._held = 0

    def record(self, size: int) -> bool:
        """So many bytes came. False if the peer had no right to send them."""
        self._received += size
        return self._received <= self._size

    def hold(self, size: int) -> None:
        self._held += size

    def let_go(self, size: int) -> None:
        self._held = max(0, self._held - size)

    @property
    def due(self) -> int:
        """Bytes to grant now; 0 while it is not worth a word."""
        free = self._received - self._held
        return free if free > 0 and free >= (self._size - self._held) // 2 else 0

    def grant(self) -> int:
        """Grant what is due."""
        due = self.due
        self._received -= due
        return due
