"""Enforce `max_connections`.

Rejected: Letting a new client wait for a connection that is closing. It would hold a file descriptor that the requests
of the others may need, because the default limit is close to the usual `ulimit -n`.
"""

from typing import Literal, final

import trio


@final
class Capacity:
    """The slots of one server."""

    def __init__(self, limit: int) -> None:
        self.free: int = limit
        self.unclaimed: int = limit
        """The free slots, less those that clients have yet to acquire. It is negative while clients have to wait."""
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

    async def acquire(self) -> None:
        """Wait until a slot is free. This is a checkpoint only if the server is full."""
        while not self.try_acquire():
            await self._capacity.waiters.park()

    def try_acquire(self) -> bool:
        """Take a free slot, or return False if there is none."""
        if not self._capacity.free:
            return False
        self._capacity.free -= 1
        self._state = "acquired"
        return True

    def release(self) -> None:
        """Give up the claim. Idempotent."""
        capacity = self._capacity
        if self._state == "acquired":
            capacity.free += 1
            capacity.waiters.unpark()
        if self._state != "released":
            self._state = "released"
            capacity.unclaimed += 1
            capacity.observers.unpark_all()
