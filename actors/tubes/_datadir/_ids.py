"""The numbers that are given once in the whole server: ids of jobs, dense from 1, and places of tubes in lists."""

from __future__ import annotations

import logging
from itertools import count
from typing import TYPE_CHECKING, Final, final

import trio

from actors.tubes._errors import NumbersExhausted
from lifecycle import LifecycleError

if TYPE_CHECKING:
    from collections.abc import Callable

    from lifecycle import RunBlocking

    from ._ids_file import IdsFile

AHEAD: Final = 1000
"""So many ids are reserved at a time, or as many as are asked for; and no more are left out after a crash."""

RETRY: Final = 1.0
"""Seconds until a reservation that failed is tried again."""

_EVERY: Final = 2**64
_log = logging.getLogger("tenure.tubes")


@final
class IdSequences:
    """Gives numbers to all owners of a server. For one thread, that of the Trio program.

    Without a file, ids start at 1 and are never given twice while it lives. With the file of a data directory they are
    never given twice at all: an id is given only when it is durable that it may have been. `run` reserves them ahead.
    """

    __slots__ = ("_changed", "_end", "_ids", "_is_failing", "_low", "_needed", "_next", "_wanted", "job", "tube")

    def __init__(self, ids: IdsFile | None = None) -> None:
        self.job: Callable[[], int] = count(1).__next__ if ids is None else self._take_job
        """Gives the id of a new job. Raises `NumbersExhausted` when `has(1)` is false."""
        self.tube: Callable[[], int] = count(1).__next__
        """Gives the number of a new tube: greater than all before."""
        self._ids = ids
        self._next = 1 if ids is None else ids.end
        self._end = _EVERY if ids is None else ids.end
        """What is given is below this."""
        self._low = self._end
        """From here on, more are to be reserved."""
        self._needed = 0
        self._is_failing = False
        self._wanted = trio.lowlevel.ParkingLot()
        self._changed = trio.lowlevel.ParkingLot()

    def __repr__(self) -> str:
        return "<IdSequences>" if self._ids is None else f"<IdSequences, next job {self._next}>"

    def _take_job(self) -> int:
        number = self._next
        if number >= self._low:
            if number >= self._end:
                raise NumbersExhausted(number - 1)
            self._wanted.unpark_all()
        self._next = number + 1
        return number

    def has(self, number: int) -> bool:
        """Whether so many ids can be given now. Sync."""
        return self._end - self._next >= number

    async def make(self, number: int) -> bool:
        """Wait until so many ids can be given, and say whether they can: false when the disk does not let them be
        reserved. Then take them at once: they are for whoever comes first. No checkpoint if they are there."""
        while not self.has(number):
            if self._is_failing:
                return False
            self._needed = max(self._needed, number)
            self._wanted.unpark_all()
            await self._changed.park()
        return True

    async def run(self, run_blocking: RunBlocking) -> None:
        """Reserve ids ahead, in a lane, until cancelled; may be run again. One at a time."""
        ids = self._ids
        if ids is None:
            await trio.sleep_forever()
        while True:
            while self._next < self._low and self.has(self._needed):
                await self._wanted.park()
            end = self._next + max(AHEAD, self._needed)
            self._needed = 0
            try:
                await run_blocking(ids.reserve, end)
            except (OSError, LifecycleError) as error:
                if not self._is_failing:
                    _log.error("no more job ids can be reserved, new jobs are refused: %s", error)
                self._is_failing = True
                self._changed.unpark_all()
                await trio.sleep(RETRY)
            else:
                self._is_failing = False
                self._end = end
                self._low = end - AHEAD // 2
                self._changed.unpark_all()

    async def close(self, run_blocking: RunBlocking) -> None:
        """Give no more ids, and keep which was the last, so that the next server goes on without a gap. To be called
        after `run` has ended; what fails is logged, and costs a gap."""
        self._end = self._low = self._next
        if self._ids is not None:
            await keep_last(self._ids, self._next, run_blocking)


async def keep_last(ids: IdsFile, end: int, run_blocking: RunBlocking) -> None:
    """All ids below `end` were given, and no more will be. What fails is logged, and costs a gap."""
    if ids.end != end:
        try:
            await run_blocking(ids.settle, end)
        except (OSError, LifecycleError) as error:
            _log.warning("the last job id could not be kept, some will be left out: %s", error)
