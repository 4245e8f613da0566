"""Who is a member of a cluster, live."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from leases._errors import NewerFormat, RecordDamaged
from leases._watch._view_queue import ChangeQueue, Resynced
from lifecycle._util._rate_limited_log import RateLimitedLog

from ._member import Member, cluster_prefix
from ._roster import MemberEvent, Roster

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Iterator

    from leases._store._values import Change
    from leases._watch._hub import WatchHub
    from leases._watch._view import PrefixView


class Members(Mapping[str, Member]):
    """The members of a cluster, by name, live. Made by `members`.

    Of each name it shows the member with the highest incarnation: the record that a dead predecessor has left counts no
    more once its successor has joined (see `superseded`). Iterate over the mapping for who is there now, and
    asynchronously (`async for`) for who comes and goes.
    """

    def __init__(self, view: PrefixView, store: str, cluster: str, size: int) -> None:
        self.cluster: str = cluster
        self._view = view
        self._roster = Roster(store, cluster)
        self._log = RateLimitedLog("tenure.leases.membership", cluster=cluster)
        self._queue: ChangeQueue[MemberEvent] = ChangeQueue(
            size, f"the member list of {cluster!r}", lambda: (view.revision, view.cluster)
        )
        self._roster.replace(view.items)
        self._look()
        view.on_change(self._tell)

    def __repr__(self) -> str:
        return f"<Members of {self.cluster!r}: {', '.join(sorted(self._roster.now)) or 'nobody'}>"

    def __getitem__(self, name: str) -> Member:
        return self._roster.now[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._roster.now)

    def __len__(self) -> int:
        return len(self._roster.now)

    @property
    def revision(self) -> int:
        """The last revision that it knows of; see `PrefixView.revision`."""
        return self._view.revision

    @property
    def synced(self) -> bool:
        """Whether it follows the store, as far as is known."""
        return self._view.synced

    @property
    def stale_since(self) -> float | None:
        """None while it follows the store, else when the store confirmed it last; see `PrefixView.stale_since`."""
        return self._view.stale_since

    @property
    def superseded(self) -> tuple[Member, ...]:
        """Members whose records are there still, beside that of a later incarnation of the same name: processes that
        died and were started again, until their TTL is over; or two that live and were given one name."""
        return self._roster.superseded()

    @property
    def unreadable(self) -> Mapping[str, NewerFormat | RecordDamaged]:
        """Records that were set aside, by key: of a later format, or damaged. Read-only and live."""
        return self._roster.unreadable

    def __aiter__(self) -> Members:
        return self

    async def __anext__(self) -> MemberEvent | Resynced:
        """The next `Joined`, `Left` or `Updated` after the view was entered; or `Resynced` where some were passed over,
        after which the mapping is the truth.

        Of each name they alternate: Joined, Updated any number of times, Left; only a `Resynced` breaks that. A
        checkpoint; cancellation loses nothing. Never ends; raises ViewClosed when the block is left.
        """
        return await self._queue.take()

    async def until(self, predicate: Callable[[Members], object]) -> None:
        """Wait until `predicate(members)` is true: asked at once, and after each change; see `PrefixView.until`."""
        await self._view.until(lambda _: predicate(self))

    def close(self) -> None:
        """The end: whoever waits gets ViewClosed."""
        self._queue.close()

    def _tell(self, changes: tuple[Change, ...], resynced: bool | None) -> None:
        if resynced:
            self._queue.add(self._roster.replace(self._view.items, anew=True))
        else:
            self._queue.add(self._roster.apply(changes))
        if resynced is not None:
            self._queue.mark(anew=resynced)
        self._look()

    def _look(self) -> None:
        for error in self._roster.unreadable.values():
            self._log.warning(type(error).__name__, "Ignoring an unreadable member record: %s", error, key=error.key)


@asynccontextmanager
async def members(hub: WatchHub, cluster: str = "default") -> AsyncGenerator[Members, None]:
    """The members of a cluster as a live view, for the length of a block.

    Entered when they are known; see `WatchHub.view` for what the entry waits for, and for what it raises. All views of
    one cluster share one watch. A process need not be a member itself. Raises ArgumentRefused for a name with a slash.
    """
    prefix = cluster_prefix(cluster)
    async with hub.view(prefix) as view:
        seen = Members(view, hub.store.uid, cluster, hub.settings.queue)
        try:
            yield seen
        finally:
            seen.close()
