"""A live view of what a prefix holds."""

from __future__ import annotations

import logging
from collections.abc import Callable
from types import MappingProxyType
from typing import TYPE_CHECKING, Protocol

import trio

from leases._store._values import Change

from ._view_queue import ChangeQueue, Resynced

if TYPE_CHECKING:
    from collections.abc import Mapping

    from leases._store._values import KeyValue

    from ._prefix_cache import PrefixCache

Listener = Callable[[tuple[Change, ...], "bool | None"], None]
"""Called with changes, and with None, or, if changes were passed over, with whether revisions begin anew."""

_log = logging.getLogger("tenure.leases.hub")


class Followed(Protocol):
    """What a view needs of the list and watch behind it."""

    @property
    def prefix(self) -> str:
        """The prefix that is followed."""
        ...

    @property
    def mirror(self) -> PrefixCache:
        """What it holds."""
        ...

    @property
    def stale_since(self) -> float | None:
        """See `PrefixView.stale_since`."""
        ...


class PrefixView:
    """What a prefix holds, kept up to date by a hub while its block runs. Made by `WatchHub.view`.

    All views of one prefix share one watch and one dictionary; each has a queue of changes of its own. Methods may be
    used by several tasks; each change goes to one of those that iterate.
    """

    def __init__(self, source: Followed, size: int) -> None:
        self._source = source
        self._items: Mapping[str, KeyValue] = MappingProxyType(source.mirror.items)
        self._queue: ChangeQueue[Change] = ChangeQueue(
            size, f"the view of {source.prefix!r}", lambda: (self.revision, self.cluster)
        )
        self._listeners: list[Listener] = []
        self._entered = False

    def __repr__(self) -> str:
        return f"<PrefixView of {self.prefix!r} at revision {self.revision}: {len(self._items)} keys>"

    @property
    def prefix(self) -> str:
        """The prefix that is seen; the empty one means all keys."""
        return self._source.prefix

    @property
    def items(self) -> Mapping[str, KeyValue]:
        """What the prefix holds, by key, in no order. Read-only and live: it changes between checkpoints, with all
        changes of one revision at once. It may be ahead of the changes that are read from the view."""
        return self._items

    @property
    def revision(self) -> int:
        """The last revision that the view knows of: that of the list, or of the last change under the prefix."""
        return self._source.mirror.revision

    @property
    def cluster(self) -> str:
        """Which store it is that the revisions belong to; see `StoreStatus.cluster`."""
        return self._source.mirror.cluster

    @property
    def synced(self) -> bool:
        """Whether the view follows the store, as far as is known: `stale_since` is None."""
        return self._source.stale_since is None

    @property
    def stale_since(self) -> float | None:
        """None while the view follows the store; else the time (of Trio's clock) at which the store confirmed it last.

        A watch that breaks makes it stale at once. A store that falls silent, or hangs, makes it so 1.5 times
        `HubSettings.quiet` after its last word: until then, old truth looks like new.
        """
        return self._source.stale_since

    def __aiter__(self) -> PrefixView:
        return self

    async def __anext__(self) -> Change | Resynced:
        """The next change after the view was entered: `Changed`, `Removed`, or `Resynced` in place of changes that
        were passed over. Take what you need of `items` before the next checkpoint after a `Resynced`.

        Per key, revisions grow, except after a `Resynced` that is `anew`. A checkpoint; cancellation loses nothing.
        Never ends; raises ViewClosed when the block of the view is left.
        """
        return await self._queue.take()

    async def until(self, predicate: Callable[[PrefixView], object]) -> None:
        """Wait until `predicate(view)` is true: asked at once, and after each change.

        It is asked in the task that waits, and sees what is then; a state that lasts no longer than a turn of the
        scheduler may be passed over. A checkpoint. Raises what the predicate raises, and ViewClosed.
        """
        await trio.lowlevel.checkpoint()
        while True:
            self._queue.check()
            if predicate(self):
                return
            await self._queue.changed()

    def on_change(self, listener: Listener) -> Callable[[], None]:
        """Call `listener(changes, resynced)` after each change; the answer takes the listener back.

        `resynced` is None, or, if changes were passed over, whether revisions begin anew. With a slow reader a listener
        passes over nothing. It may set events and cancel scopes, and must not wait; what it raises is logged.

        On an embedded store it is mostly called in the task that makes the change, before its call returns; else in the
        hub's task. On no store does a writer know before the others that its write is done.
        """
        self._listeners.append(listener)

        def take_back() -> None:
            if listener in self._listeners:
                self._listeners.remove(listener)

        return take_back

    # The hub's side.

    def enter(self) -> None:
        """From here on, changes are queued."""
        self._entered = True

    def tell(self, changes: tuple[Change, ...], resynced: bool | None) -> bool:
        """Queue changes, and the mark behind them; False if the queue was too short for them."""
        if not self._entered:
            return True
        fitted = self._queue.add(changes)
        if resynced is not None:
            self._queue.mark(anew=resynced)
        for listener in tuple(self._listeners):
            try:
                listener(changes, resynced)
            except Exception:
                _log.exception(
                    "A listener on the view of %r raised an exception", self.prefix, extra={"prefix": self.prefix}
                )
        return fitted

    def close(self) -> None:
        """The end: waiting readers get ViewClosed."""
        self._listeners.clear()
        self._queue.close()
