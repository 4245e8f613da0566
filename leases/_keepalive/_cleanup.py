"""Background cleanup of leases and keys left behind by failed or cancelled calls."""

from __future__ import annotations

from collections import deque
from typing import final

import attrs
import trio

from leases._errors import LeasesError, StoreClosed
from leases._store._transaction import Compare, Delete
from lifecycle._util._logs import get_logger
lazy from leases._store._protocol import CoordinationStore, LeaseStore

_log = get_logger("tenure.leases.leftovers")

MAX_PENDING = 1024
"""Maximum queued cleanups. Beyond this the oldest are dropped and left to expire."""

RETRY_INTERVAL = 1.0
"""Seconds between attempts."""

ATTEMPT_TIMEOUT = 3.0
"""Timeout for one attempt, in seconds."""

LATE_WRITE_WINDOW = 30.0
"""Seconds during which an unanswered create request may still take effect."""


@attrs.frozen
class _RevokeLease:
    """A lease without a handle. One attempt is enough, because it expires anyway."""

    store: LeaseStore
    lease_id: int

    async def attempt(self) -> bool:
        """Attempt the cleanup and return whether it is finished."""
        try:
            await self.store.revoke(self.lease_id)
        except LeasesError as error:
            _log.debug(
                "Could not revoke lease %d of %s; it will expire after its TTL: %s",
                self.lease_id,
                self.store.uid,
                error,
            )
        return True


@attrs.frozen
class _DeleteKey:
    """An abandoned key on a lease that may still be renewed.

    It would block a claim or show a departed member forever, so deletion is retried indefinitely.
    """

    store: CoordinationStore
    condition: Compare
    until: float
    not_before: float

    async def attempt(self) -> bool:
        if trio.current_time() < self.not_before:
            return False
        try:
            result = await self.store.transact([self.condition], [Delete(self.condition.key)])
        except StoreClosed:
            return True
        except LeasesError:
            return False
        return result.succeeded or trio.current_time() >= self.until


@final
class CleanupQueue:
    """A queue of pending cleanups, run by its lease manager."""

    def __init__(self) -> None:
        self.abandoned_nonces: deque[bytes] = deque(maxlen=MAX_PENDING)
        """Nonces of abandoned claim keys. A contender that finds one at its own key may delete it."""
        self._lot = trio.lowlevel.ParkingLot()
        self._pending: deque[_RevokeLease | _DeleteKey] = deque(maxlen=MAX_PENDING)

    def revoke(self, store: LeaseStore, lease_id: int) -> None:
        """Schedule revocation of a lease that may have been granted."""
        self._put(_RevokeLease(store, lease_id))

    def delete(self, store: CoordinationStore, condition: Compare, *, late: bool = False, delay: float = 0.0) -> None:
        """Schedule deletion of `condition.key` if `condition` holds. With `late`, the key may not exist yet."""
        now = trio.current_time()
        self._put(_DeleteKey(store, condition, now + LATE_WRITE_WINDOW if late else 0.0, now + delay))

    async def run(self) -> None:
        """Process cleanups until cancelled. Unfinished ones stay queued for the next run."""
        while True:
            for _ in range(len(self._pending)):
                cleanup, done = self._pending.popleft(), False
                try:
                    with trio.move_on_after(ATTEMPT_TIMEOUT):
                        done = await cleanup.attempt()
                finally:
                    if not done:
                        self._pending.append(cleanup)
            with trio.move_on_after(RETRY_INTERVAL if self._pending else float("inf")):
                await self._lot.park()

    def _put(self, cleanup: _RevokeLease | _DeleteKey) -> None:
        self._pending.append(cleanup)
        self._lot.unpark_all()
