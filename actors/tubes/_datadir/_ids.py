"""Server-wide sequences: consecutive job IDs from 1, and the creation order of tubes."""

from collections.abc import Callable
from itertools import count
from typing import Final, final

import trio

from actors.tubes._errors import JobIdsExhausted
from lifecycle import LifecycleError
from lifecycle._util._logs import get_logger
from lifecycle._util._recovery_log import RecoveryLog
lazy from lifecycle import RunBlocking

lazy from ._ids_file import IdsFile

ID_BLOCK_SIZE: Final = 1000
"""IDs reserved per block, unless a batch needs more. A crash skips at most one block."""

RETRY_INTERVAL: Final = 1.0
"""Seconds before a failed reservation is retried."""

_UNLIMITED: Final = 2**64
_log = get_logger("tenure.tubes")


@final
class IdSequences:
    """The allocator of job IDs and tube numbers that all owners share. Use it only in the Trio thread.

    Without an `IdsFile`, IDs start at 1 and are unique for the life of this object. With one, they are unique across
    restarts, because an ID is issued only after `run` has durably reserved it.
    """

    __slots__ = ("_changed", "_end", "_ids", "_is_failing", "_low", "_needed", "_next", "_wanted", "job", "tube")

    def __init__(self, ids: IdsFile | None = None) -> None:
        self.job: Callable[[], int] = count(1).__next__ if ids is None else self._take_job
        """Return the next job ID. Raises `JobIdsExhausted` if `has(1)` is false."""
        self.tube: Callable[[], int] = count(1).__next__
        """Return the next tube number."""
        self._ids = ids
        self._next = 1 if ids is None else ids.end
        self._end = _UNLIMITED if ids is None else ids.end
        """The exclusive upper bound of the reserved IDs."""
        self._low = self._end
        """The ID that triggers reservation of the next block."""
        self._needed = 0
        self._is_failing = False
        self._wanted = trio.lowlevel.ParkingLot()
        self._changed = trio.lowlevel.ParkingLot()

    def _take_job(self) -> int:
        number = self._next
        if number >= self._low:
            if number >= self._end:
                raise JobIdsExhausted(number - 1)
            self._wanted.unpark_all()
        self._next = number + 1
        return number

    def has(self, number: int) -> bool:
        """Return whether `number` IDs are available without waiting."""
        return self._end - self._next >= number

    async def wait_for_ids(self, number: int) -> bool:
        """Wait until `number` IDs are available, or return False if the disk prevents reserving them.

        Take the IDs before the next checkpoint, because they are not held for the caller. Not a checkpoint if they are
        already available.
        """
        while not self.has(number):
            if self._is_failing:
                return False
            self._needed = max(self._needed, number)
            self._wanted.unpark_all()
            await self._changed.park()
        return True

    async def run(self, run_blocking: RunBlocking) -> None:
        """Reserve blocks of IDs until cancelled. May be called again, but not concurrently."""
        ids = self._ids
        if ids is None:
            await trio.sleep_forever()
        recovery = RecoveryLog(_log)
        while True:
            while self._next < self._low and self.has(self._needed):
                await self._wanted.park()
            end = self._next + max(ID_BLOCK_SIZE, self._needed)
            self._needed = 0
            try:
                await run_blocking(ids.reserve, end)
            except (OSError, LifecycleError) as error:
                if not self._is_failing:
                    _log.error("Cannot reserve more job ids, so new jobs are refused: %s", error)
                recovery.failed("ids")
                self._is_failing = True
                self._changed.unpark_all()
                await trio.sleep(RETRY_INTERVAL)
            else:
                recovery.succeeded("ids", "Can reserve job ids again")
                self._is_failing = False
                self._end = end
                self._low = end - ID_BLOCK_SIZE // 2
                self._changed.unpark_all()

    async def close(self, run_blocking: RunBlocking) -> None:
        """Stop issuing IDs and save the next one, so that a restart leaves no gap.

        Call this after `run` has exited. A failure is logged and only causes a gap.
        """
        self._end = self._low = self._next
        if self._ids is not None:
            await save_next_id(self._ids, self._next, run_blocking)


async def save_next_id(ids: IdsFile, end: int, run_blocking: RunBlocking) -> None:
    """Save `end` as the first unused ID. A failure is logged and only causes a gap."""
    if ids.end != end:
        try:
            await run_blocking(ids.finalize, end)
        except (OSError, LifecycleError) as error:
            _log.warning("Cannot save the last job id, so a restart will skip some ids: %s", error)
