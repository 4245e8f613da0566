"""A live view of a cluster's members."""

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
    """A live mapping of names to cluster members. Created by `members`.

    Each name maps to its highest incarnation; see `superseded` for older ones. Use `for` to list the current members
    and `async for` to receive membership events.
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
        self._log_unreadable()
        view.on_change(self._on_change)

    def __repr__(self) -> str:
        return f"<Members of {self.cluster!r}: {', '.join(sorted(self._roster.current)) or 'nobody'}>"

    def __getitem__(self, name: str) -> Member:
        return self._roster.current[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._roster.current)

    def __len__(self) -> int:
        return len(self._roster.current)

    @property
    def revision(self) -> int:
        """The latest known revision; see `PrefixView.revision`."""
        return self._view.revision

    @property
    def synced(self) -> bool:
        """Whether the view is believed to be in sync with the store; see `stale_since`."""
        return self._view.synced

    @property
    def stale_since(self) -> float | None:
        """The Trio time of the store's last confirmation, or None while in sync."""
        return self._view.stale_since

    @property
    def superseded(self) -> tuple[Member, ...]:
        """Members hidden by a later incarnation of the same name.

        These are crashed processes whose leases have not expired, or live processes that share a name.
        """
        return self._roster.superseded()

    @property
    def unreadable(self) -> Mapping[str, NewerFormat | RecordDamaged]:
        """A live, read-only mapping of keys to errors for records that are corrupt or in a newer format."""
        return self._roster.unreadable

    def __aiter__(self) -> Members:
        return self

    async def __anext__(self) -> MemberEvent | Resynced:
        """Return the next `Joined`, `Updated` or `Left` event since the view was opened.

        For each name the order is Joined, any number of Updated, then Left. `Resynced` means that events were skipped,
        so reread the mapping. This is a checkpoint, and cancellation loses nothing. Raises ViewClosed after the block
        exits.
        """
        return await self._queue.take()

    async def until(self, predicate: Callable[[Members], object]) -> None:
        """Wait until `predicate(members)` is true; see `PrefixView.until`."""
        await self._view.until(lambda _: predicate(self))

    def close(self) -> None:
        """Stop delivering events. Current and future readers get ViewClosed."""
        self._queue.close()

    def _on_change(self, changes: tuple[Change, ...], resynced: bool | None) -> None:
        if resynced:
            self._queue.add(self._roster.replace(self._view.items, anew=True))
        else:
            self._queue.add(self._roster.apply(changes))
        if resynced is not None:
            self._queue.mark(anew=resynced)
        self._log_unreadable()

    def _log_unreadable(self) -> None:
        for error in self._roster.unreadable.values():
            self._log.warning(type(error).__name__, "Ignoring an unreadable member record: %s", error, key=error.key)


@asynccontextmanager
async def members(hub: WatchHub, cluster: str = "default") -> AsyncGenerator[Members, None]:
    """Yield a live view of a cluster's members. The caller need not be a member.

    Entering waits for the initial list; see `WatchHub.view` for errors. Views of one cluster share a watch. Raises
    ArgumentRefused if `cluster` contains a slash.
    """
    prefix = cluster_prefix(cluster)
    async with hub.view(prefix) as view:
        seen = Members(view, hub.store.uid, cluster, hub.settings.queue)
        try:
            yield seen
        finally:
            seen.close()
