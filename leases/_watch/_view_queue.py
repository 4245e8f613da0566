"""A bounded change queue that collapses to a `Resynced` event on overflow."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Generic, TypeVar

import attrs
import trio

from leases._errors import ViewClosed

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

T = TypeVar("T")


@attrs.frozen
class Resynced:
    """An event: changes were skipped, so reread the view. Later events are newer than `revision`.

    It occurs when the reader is too slow, history was compacted, or an audit finds a missed change. `anew` means that
    the store was recreated (`cluster` differs) or lost data, so earlier revisions are not comparable.
    """

    revision: int
    cluster: str
    anew: bool = False


class ChangeQueue(Generic[T]):
    """A bounded queue from the hub, which never blocks, to one reader.

    A pending `Resynced` is always last. Changes are dropped until it is read, because the reader then rereads the view.
    """

    def __init__(self, size: int, name: str, where: Callable[[], tuple[int, str]]) -> None:
        self._size = size
        self._name = name
        self._position = where
        self._waiting: deque[T] = deque()
        self._resync_pending = False
        self._store_reset = False
        self._closed = False
        self._readers = trio.lowlevel.ParkingLot()

    def __len__(self) -> int:
        return len(self._waiting) + self._resync_pending

    def add(self, changes: Sequence[T]) -> bool:
        """Queue changes. On overflow, replace the contents with `Resynced` and return False."""
        fits = self._resync_pending or len(self._waiting) + len(changes) <= self._size
        if not fits:
            self._waiting.clear()
            self._resync_pending = True
        elif not self._resync_pending:
            self._waiting.extend(changes)
        self.wake()
        return fits

    def mark(self, *, anew: bool) -> None:
        """Queue a `Resynced` event."""
        self._resync_pending = True
        self._store_reset = self._store_reset or anew
        self.wake()

    def wake(self) -> None:
        """Wake all waiting readers."""
        if self._readers:
            self._readers.unpark_all()

    def close(self) -> None:
        """Stop delivering events. Current and future readers get ViewClosed."""
        self._closed = True
        self._waiting.clear()
        self._resync_pending = False
        self.wake()

    def check(self) -> None:
        if self._closed:
            raise ViewClosed(self._name)

    async def changed(self) -> None:
        """Wait for the next `wake`."""
        await self._readers.park()

    async def take(self) -> T | Resynced:
        """Return the next event. Raises ViewClosed. This is a checkpoint, and cancellation loses nothing."""
        await trio.lowlevel.checkpoint()
        while True:
            self.check()
            if self._waiting:
                return self._waiting.popleft()
            if self._resync_pending:
                revision, cluster = self._position()
                resynced = Resynced(revision, cluster, self._store_reset)
                self._resync_pending = self._store_reset = False
                return resynced
            await self._readers.park()
