"""Enforce `max_connections`, without refusing a client whose predecessor is already closing."""

from __future__ import annotations

from typing import Final, final

import trio

NOTICE_TURNS: Final = 16
"""The passes of the scheduler within which the server notices that a client has left."""

CLOSING_TIMEOUT: Final = 1.0
"""Seconds for which a new client waits for a closing connection, whose `stopping` hook may take any time."""


@final
class Capacity:
    """The slots of one server."""

    def __init__(self, limit: int) -> None:
        self.free: int = limit
        self.closing: set[Slot] = set()
        self.waiters: trio.lowlevel.ParkingLot = trio.lowlevel.ParkingLot()

    async def try_acquire(self) -> Slot | None:
        """Return a slot, or None if none is about to become free. This is a checkpoint only if the server is full."""
        for _ in range(NOTICE_TURNS):
            if self.free:
                return Slot(self)
            await trio.lowlevel.checkpoint()
        with trio.move_on_after(CLOSING_TIMEOUT):
            while not self.free and len(self.waiters) < len(self.closing):
                await self.waiters.park()
        return Slot(self) if self.free else None

    async def acquire(self) -> Slot:
        """Wait for a slot. This is a checkpoint only if the server is full."""
        while not self.free:
            await self.waiters.park()
        return Slot(self)


@final
class Slot:
    """Makes one client count toward `max_connections`, until it is released."""

    __slots__ = ("_capacity", "_is_released")

    def __init__(self, capacity: Capacity) -> None:
        self._capacity = capacity
        self._is_released = False
        capacity.free -= 1

    def mark_closing(self) -> None:
        """Let a new client wait for this slot."""
        if not self._is_released:
            self._capacity.closing.add(self)

    def release(self) -> None:
        """Free the slot. Idempotent."""
        if not self._is_released:
            self._is_released = True
            self._capacity.closing.discard(self)
            self._capacity.free += 1
            self._capacity.waiters.unpark()
