"""A reusable event for waking one background task."""

from typing import final

import trio


@final
class Wakeup:
    """A flag that `wait` clears, so that a `set` is not missed while the task is busy."""

    __slots__ = ("_is_set", "_lot")

    def __init__(self) -> None:
        self._is_set = False
        self._lot = trio.lowlevel.ParkingLot()

    def set(self) -> None:
        if not self._is_set:
            self._is_set = True
            self._lot.unpark()

    async def wait(self) -> None:
        """Wait until the flag is set, and clear it. This is a checkpoint."""
        if self._is_set:
            await trio.lowlevel.checkpoint()
        else:
            await self._lot.park()
        self._is_set = False
