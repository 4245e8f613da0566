"""Enforce `max_connections`, without refusing a client whose predecessor is already closing."""

from __future__ import annotations

from typing import Final, Literal, final

import trio

NOTICE_TURNS: Final = 16
"""The passes of the scheduler within which the server notices that a client has left."""

CLOSING_TIMEOUT: Final = 1.0
"""Seconds for which a new client waits for a closing connection, whose `stopping` hook may take any time."""

MAX_WAITING: Final = 4
"""The most clients that wait for a slot. Each holds a file descriptor, which the requests of the others may need."""


@final
class Capacity:
    """The slots of one server."""

    def __init__(self, limit: int) -> None:
        self.free: int = limit
        self.unclaimed: int = limit
        """The free slots, less those that clients have yet to acquire. It is negative while clients have to wait."""
        self.waiting: int = 0
        """The number of clients that wait in `Slot.try_acquire`."""
        self.closing: set[Slot] = set()
        self.waiters: trio.lowlevel.ParkingLot = trio.lowlevel.ParkingLot()
        self.observers: trio.lowlevel.ParkingLot = trio.lowlevel.ParkingLot()
        """The tasks to wake whenever `unclaimed` grows."""


@final
class Slot:
    """One client's claim to a slot. Release it whether or not it was acquired."""

    __slots__ = ("_capacity", "_state")

    def __init__(self, capacity: Capacity) -> None:
        self._capacity = capacity
        self._state: Literal["claimed", "acquired", "released"] = "claimed"
        capacity.unclaimed -= 1

    async def try_acquire(self) -> bool:
        """Return False if no slot is about to become free. This is a checkpoint only if the server is full."""
        if self._acquire_nowait():
            return True
        if self._capacity.waiting >= MAX_WAITING:
            return False
        self._capacity.waiting += 1
        try:
            return await self._wait_for_closing_client()
        finally:
            self._capacity.waiting -= 1

    async def _wait_for_closing_client(self) -> bool:
        capacity = self._capacity
        for _ in range(NOTICE_TURNS):
            await trio.lowlevel.checkpoint()
            if self._acquire_nowait():
                return True
        with trio.move_on_after(CLOSING_TIMEOUT):
            while not capacity.free and len(capacity.waiters) < len(capacity.closing):
                await capacity.waiters.park()
        return self._acquire_nowait()

    async def acquire(self) -> None:
        """Wait until a slot is free. This is a checkpoint only if the server is full."""
        while not self._acquire_nowait():
            await self._capacity.waiters.park()

    def _acquire_nowait(self) -> bool:
        if not self._capacity.free:
            return False
        self._capacity.free -= 1
        self._state = "acquired"
        return True

    def mark_closing(self) -> None:
        """Let a new client wait for this slot."""
        if self._state == "acquired":
            self._capacity.closing.add(self)

    def release(self) -> None:
        """Give up the claim. Idempotent."""
        capacity = self._capacity
        if self._state == "acquired":
            capacity.closing.discard(self)
            capacity.free += 1
            capacity.waiters.unpark()
        if self._state != "released":
            self._state = "released"
            capacity.unclaimed += 1
            capacity.observers.unpark_all()
