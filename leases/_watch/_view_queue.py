"""Changes that wait for their reader: at most so many, or else one mark in place of them all."""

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
    """Changes were passed over: what the view holds now is the truth, at `revision`, and all that follows is later.

    It comes when the reader was too slow, and when the store could not tell all changes (it had compacted them, or one
    was found to be missing). With `anew`, revisions from before it mean nothing any more: the store was made anew, then
    `cluster` is another one, or it has lost data.
    """

    revision: int
    cluster: str
    anew: bool = False


class ChangeQueue(Generic[T]):
    """A bounded queue between the hub, which never waits, and one reader.

    A mark says that changes were passed over. It stands at the end, and nothing is queued behind it until it is taken:
    the reader then looks at the whole, which has all of that in it.
    """

    def __init__(self, size: int, name: str, where: Callable[[], tuple[int, str]]) -> None:
        self._size = size
        self._name = name
        self._where = where
        self._waiting: deque[T] = deque()
        self._marked = False
        self._anew = False
        self._closed = False
        self._readers = trio.lowlevel.ParkingLot()

    def __len__(self) -> int:
        return len(self._waiting) + self._marked

    def add(self, changes: Sequence[T]) -> bool:
        """Queue them; False if they did not fit, and a mark has taken the place of all that was queued."""
        fits = self._marked or len(self._waiting) + len(changes) <= self._size
        if not fits:
            self._waiting.clear()
            self._marked = True
        elif not self._marked:
            self._waiting.extend(changes)
        self.wake()
        return fits

    def mark(self, *, anew: bool) -> None:
        """Put the mark behind what is queued."""
        self._marked = True
        self._anew = self._anew or anew
        self.wake()

    def wake(self) -> None:
        """Let waiting readers look."""
        if self._readers:
            self._readers.unpark_all()

    def close(self) -> None:
        """Nothing comes any more; readers get ViewClosed."""
        self._closed = True
        self._waiting.clear()
        self._marked = False
        self.wake()

    def check(self) -> None:
        """Raises ViewClosed after `close`."""
        if self._closed:
            raise ViewClosed(self._name)

    async def changed(self) -> None:
        """Wait for the next `wake`."""
        await self._readers.park()

    async def take(self) -> T | Resynced:
        """The next change, or the mark. A checkpoint; cancellation takes nothing. Raises ViewClosed."""
        await trio.lowlevel.checkpoint()
        while True:
            self.check()
            if self._waiting:
                return self._waiting.popleft()
            if self._marked:
                revision, cluster = self._where()
                resynced = Resynced(revision, cluster, self._anew)
                self._marked = self._anew = False
                return resynced
            await self._readers.park()
