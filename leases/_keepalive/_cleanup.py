"""What calls that failed or were cancelled may have left in a store: it is taken back, beside those who left it."""

from __future__ import annotations

import logging
from collections import deque
from typing import TYPE_CHECKING, Protocol, final

import attrs
import trio

from leases._errors import LeasesError, StoreClosed
from leases._store._transaction import Delete

if TYPE_CHECKING:
    from leases._store._protocol import CoordinationStore, LeaseStore
    from leases._store._transaction import Compare

_log = logging.getLogger("tenure.leases.leftovers")

MOST_PENDING = 1024
"""Leftovers that wait. Of more, the oldest are left to the TTL."""

EVERY = 1.0
"""Seconds between two tries."""

LIMIT = 3.0
"""Seconds that one may take."""

LATE = 30.0
"""Seconds within which a key appears whose creation was sent and not answered, if it ever does."""


class _Leftover(Protocol):
    async def take_back(self) -> bool:
        """Whether there is nothing more to do. Raises what the store raises."""
        ...


@attrs.frozen
class _Lease:
    """A lease that nobody has a handle of. One try is enough: nobody renews it, so it ends by its TTL."""

    store: LeaseStore
    lease_id: int

    async def take_back(self) -> bool:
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
class _Key:
    """A key under a lease that is kept for something else. As long as it is there it stands for somebody who has left:
    nobody else could have the claim, or everybody would see the member. So there is no last try."""

    store: CoordinationStore
    mine: Compare
    until: float

    async def take_back(self) -> bool:
        try:
            result = await self.store.transact([self.mine], [Delete(self.mine.key)])
        except StoreClosed:
            return True
        except LeasesError:
            return False
        return result.succeeded or trio.current_time() >= self.until


@final
class CleanupQueue:
    """One for each lease manager, whose `run` runs it."""

    __slots__ = ("_lot", "_pending", "marks")

    def __init__(self) -> None:
        self.marks: deque[bytes] = deque(maxlen=MOST_PENDING)
        """Of claims that were left: who meets one of them in its own place may delete it."""
        self._lot = trio.lowlevel.ParkingLot()
        self._pending: deque[_Leftover] = deque(maxlen=MOST_PENDING)

    def revoke(self, store: LeaseStore, lease_id: int) -> None:
        """End a lease that was granted, or may have been."""
        self._put(_Lease(store, lease_id))

    def delete(self, store: CoordinationStore, mine: Compare, *, late: bool = False) -> None:
        """Delete the key of `mine` while that holds of it, as soon as the store can be asked. `late`: it may be created
        only after that."""
        self._put(_Key(store, mine, trio.current_time() + LATE if late else 0.0))

    async def run(self) -> None:
        """Never returns. What is not done when it is cancelled is done by the next run."""
        while True:
            for _ in range(len(self._pending)):
                leftover, done = self._pending.popleft(), False
                try:
                    with trio.move_on_after(LIMIT):
                        done = await leftover.take_back()
                finally:
                    if not done:
                        self._pending.append(leftover)
            with trio.move_on_after(EVERY if self._pending else float("inf")):
                await self._lot.park()

    def _put(self, leftover: _Leftover) -> None:
        self._pending.append(leftover)
        self._lot.unpark_all()
