"""A live view of the keys under a prefix, and its queue of changes.

The queue is bounded. On overflow it collapses to one `Resynced` event, so a slow reader never blocks the hub.
"""

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType

import attrs
import trio

from leases._errors import LeaseContractViolation
from leases._store._values import Change, KeyValue
from lifecycle._util._callables import synchronous
from lifecycle._util._error_observers import report_caught
from lifecycle._util._logs import get_logger

lazy from ._prefix_watcher import PrefixWatcher

Listener = Callable[[tuple[Change, ...], "bool | None"], None]
"""A change callback; see `PrefixView.on_change`."""

_log = get_logger("tenure.leases.hub")


@attrs.frozen
class Resynced:
    """An event: changes were skipped, so reread the view. Later events are newer than `revision`.

    It occurs when the reader is too slow, history was compacted, or an audit finds a missed change. `anew` means that
    the store was recreated (`cluster` differs) or lost data, so earlier revisions are not comparable.
    """

    revision: int
    cluster: str
    anew: bool = False


class ChangeQueue[T]:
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
        """Stop delivering events. Current and future readers get `LeaseContractViolation`."""
        self._closed = True
        self._waiting.clear()
        self._resync_pending = False
        self.wake()

    def check(self) -> None:
        if self._closed:
            raise LeaseContractViolation(f"Cannot use {self._name} outside its `async with` block.")

    async def changed(self) -> None:
        """Wait for the next `wake`."""
        await self._readers.park()

    async def take(self) -> T | Resynced:
        """Return the next event. This is a checkpoint, and cancellation loses nothing.

        Raises `LeaseContractViolation` if the view is closed.
        """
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


class PrefixView:
    """A live view of the keys under a prefix, valid inside the `WatchHub.view` block.

    Views of one prefix share a watch and a cache, but each has its own change queue. If several tasks iterate over one
    view, each change goes to only one of them.
    """

    def __init__(self, source: PrefixWatcher, size: int) -> None:
        self._source = source
        self._items: Mapping[str, KeyValue] = MappingProxyType(source.cache.items)
        self._queue: ChangeQueue[Change] = ChangeQueue(
            size, f"the view of {source.prefix!r}", lambda: (self.revision, self.cluster)
        )
        self._listeners: list[Listener] = []
        self._entered = False

    def __repr__(self) -> str:
        return f"<PrefixView of {self.prefix!r} at revision {self.revision}: {len(self._items)} keys>"

    @property
    def prefix(self) -> str:
        """The watched prefix. An empty prefix matches all keys."""
        return self._source.prefix

    @property
    def items(self) -> Mapping[str, KeyValue]:
        """A live, read-only, unordered mapping of the keys.

        All changes of one revision appear together. It may be ahead of the changes read by iteration.
        """
        return self._items

    @property
    def revision(self) -> int:
        """The revision of the latest listing or change under the prefix."""
        return self._source.cache.revision

    @property
    def cluster(self) -> str:
        """The ID of the cluster that the revisions belong to; see `StoreStatus.cluster`."""
        return self._source.cache.cluster

    @property
    def synced(self) -> bool:
        """Whether the view is believed to be in sync with the store; see `stale_since`."""
        return self._source.stale_since is None

    @property
    def stale_since(self) -> float | None:
        """The Trio time of the store's last confirmation, or None while in sync.

        A broken watch makes the view stale immediately. A hung store is detected only 1.5 times `HubSettings.quiet`
        after its last response, and until then outdated data appears current.
        """
        return self._source.stale_since

    def __aiter__(self) -> PrefixView:
        return self

    async def __anext__(self) -> Change | Resynced:
        """Return the next `Changed` or `Removed` event since the view was opened.

        `Resynced` means that events were skipped: read `items` before the next checkpoint. Revisions increase per key,
        except after a `Resynced` with `anew`.

        This is a checkpoint, and cancellation loses nothing. Raises `LeaseContractViolation` after the block exits.
        """
        return await self._queue.take()

    async def until(self, predicate: Callable[[PrefixView], object]) -> None:
        """Wait until `predicate(view)` is true, checking now and after each change.

        The predicate runs in the calling task, so it can miss a state that lasts less than one scheduler iteration.
        This is a checkpoint. Raises `LeaseContractViolation` after the block exits, or any exception from the
        predicate.
        """
        holds = synchronous(predicate, "predicate")
        await trio.lowlevel.checkpoint()
        while True:
            self._queue.check()
            if holds(self):
                return
            await self._queue.changed()

    def on_change(self, listener: Listener) -> Callable[[], None]:
        """Call `listener(changes, resynced)` after each change, and return a function that unregisters it.

        `resynced` is normally None; after a relist it is the value of `Resynced.anew`. Queue overflow does not affect
        listeners. A listener may set events and cancel scopes but must not block, and its exceptions are logged.

        It runs in the hub's task or, on the embedded store, usually in the writer's task. On any store it can run
        before the writer's call returns.
        """
        self._listeners.append(listener)

        def unsubscribe() -> None:
            if listener in self._listeners:
                self._listeners.remove(listener)

        return unsubscribe

    # Called by the hub

    def enter(self) -> None:
        """Start queueing changes."""
        self._entered = True

    def tell(self, changes: tuple[Change, ...], resynced: bool | None) -> bool:
        """Queue changes and call the listeners. Return False if the queue overflowed."""
        if not self._entered:
            return True
        fitted = self._queue.add(changes)
        if resynced is not None:
            self._queue.mark(anew=resynced)
        for listener in tuple(self._listeners):
            try:
                listener(changes, resynced)
            except Exception as error:
                report_caught(error, "a view listener")
                _log.exception(
                    "A listener on the view of %r raised an exception", self.prefix, extra={"prefix": self.prefix}
                )
        return fitted

    def close(self) -> None:
        """Stop delivering events. Current and future readers get `LeaseContractViolation`."""
        self._listeners.clear()
        self._queue.close()
