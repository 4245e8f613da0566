"""Background preallocation and deletion of log segments."""

from __future__ import annotations

from collections import deque
from math import inf
from typing import TYPE_CHECKING, Final, Protocol, TypeVar, TypeVarTuple, final

import trio

from ._compaction import Compactor
from ._records import JOB_SIZE, LEAST_USED

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from ._buffer import WalBuffer
    from ._files import LogDirectory, LogFile

T = TypeVar("T")
Ts = TypeVarTuple("Ts")

RETRY: Final = 1.0
"""Seconds between retries when disk space or file descriptors have run out."""


class Caller(Protocol):
    """A function that runs the log's blocking calls."""

    async def __call__(self, fn: Callable[[*Ts], T], /, *args: *Ts) -> T: ...


@final
class SegmentManager:
    """The manager of a log's disk space. `run` does the I/O; other methods only wake it or wait for it."""

    __slots__ = (
        "_changed", "_file_size", "_is_over", "_last_number", "_needed", "_notes", "_place", "_retry", "_wanted",
        "doomed", "is_full", "mover",
    )  # fmt: skip

    def __init__(self, notes: WalBuffer, place: LogDirectory, file_size: int, last_number: int) -> None:
        self.doomed: deque[tuple[int, LogFile]] = deque()
        """Segments to delete, each with the commit group that must be fsynced first."""
        self.is_full: bool = False
        """Whether the last attempt to create a segment failed."""
        self.mover: Compactor = Compactor(notes, {})
        self._notes = notes
        self._place = place
        self._file_size = file_size
        self._last_number = last_number
        self._needed = 0
        self._retry = -inf
        self._is_over = False
        self._wanted = trio.lowlevel.ParkingLot()
        self._changed = trio.lowlevel.ParkingLot()

    async def make_room(self, size: int) -> bool:
        """See `SlotLog.make_room`."""
        while not self._notes.admits(size):
            if self._is_over or (self.is_full and not self._can_save()):
                return False
            if not self.is_full:
                self._needed = max(self._needed, size)
                self._wanted.unpark_all()
            with trio.move_on_after(RETRY):
                await self._changed.park()
        return True

    def _can_save(self) -> bool:
        """Return whether compaction is about to free space on a full disk."""
        return bool(self.doomed) or (self.mover.is_wanted(True) and not self.mover.is_stuck)

    def look(self) -> None:
        """Wake `run` if a segment must be created or deleted. Called after each write."""
        if self.doomed or self._lacks_room() or self._has_surplus():
            self._wanted.unpark_all()

    def end(self) -> None:
        """Mark the manager as stopped and wake the tasks that wait for space."""
        self._is_over = True
        self._changed.unpark_all()

    async def run(self, call: Caller, make_durable: Callable[[int], Awaitable[bool]]) -> None:
        """Create and delete segments until cancelled.

        `make_durable` fsyncs a commit group, or returns False if the group is not written yet.
        """
        while True:
            if self.is_full and trio.current_time() >= self._retry:
                self.is_full = False
            if self.doomed and await make_durable(self.doomed[0][0]):
                await self._remove(call, self.doomed[0][1].number)
                self.doomed.popleft()
                self.is_full = False
                self._changed.unpark_all()
            elif not self.is_full and self._lacks_room():
                await self._add(call)
            elif not self._needed and self._has_surplus():
                await self._drop(call)
            else:
                self._needed = 0
                with trio.move_on_at(self._retry if self.is_full else inf):
                    await self._wanted.park()

    def _lacks_room(self) -> bool:
        notes = self._notes
        return notes.margin() < self._file_size // 4 or (self._needed > 0 and not notes.admits(self._needed))

    def _has_surplus(self) -> bool:
        notes = self._notes
        return len(notes.ahead) > 1 and notes.margin() - notes.ahead[-1].room > self._file_size

    async def _add(self, call: Caller) -> None:
        size = max(self._file_size, self._needed + JOB_SIZE + LEAST_USED)
        is_retry = self._retry > -inf
        file = await call(self._place.make, self._last_number + 1, size, is_retry)
        if file is None:
            self.is_full = True
            self._retry = trio.current_time() + RETRY
            self._needed = 0
        else:
            self._last_number = file.number
            self._retry = -inf
            self._place.add_ahead(self._notes.ahead, file)
            self._notes.recount()
        self._changed.unpark_all()
        self._notes.wake()  # compaction may now be possible, or necessary

    async def _drop(self, call: Caller) -> None:
        file = self._notes.ahead.pop()
        self._notes.recount()
        file.file.close()
        await self._remove(call, file.number)
        self._last_number -= 1

    async def _remove(self, call: Caller, number: int) -> None:
        while not await call(self._place.try_remove, number):  # noqa: ASYNC110 (no event signals a free descriptor)
            await trio.sleep(RETRY)
