"""A live view of a cluster's members.

The sans-I/O `Roster` translates key changes into membership events, and `Members` delivers them.
"""

from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Mapping
from contextlib import asynccontextmanager
from types import MappingProxyType

import attrs

from leases._errors import NewerFormat, RecordDamaged
from leases._store._values import Change, Changed, KeyValue
from leases._watch._view import ChangeQueue, PrefixView, Resynced
from lifecycle._util._rate_limited_log import RateLimitedLog
lazy from leases._watch._hub import WatchHub

from ._member import Member, cluster_prefix, unpack_member


@attrs.frozen
class Joined:
    """An event: a member joined the cluster."""

    member: Member


@attrs.frozen
class Left:
    """An event: a member left, lost its lease, or was superseded by a later incarnation."""

    member: Member


@attrs.frozen
class Updated:
    """An event: a member changed its record. `before` is the previous version."""

    member: Member
    before: Member


MemberEvent = Joined | Left | Updated
"""A membership event. For each name the order is Joined, any number of Updated, then Left."""


class Roster:
    """The current members: the readable record with the highest incarnation for each name.

    The result depends only on the records, not on the order in which they arrived.
    """

    def __init__(self, store: str, cluster: str) -> None:
        self._store = store
        self._cluster = cluster
        self._records: dict[str, Member] = {}  # By key.
        self._by_name: dict[str, dict[str, Member]] = {}  # By name, then by key.
        self._current: dict[str, Member] = {}  # By name.
        self._unreadable: dict[str, NewerFormat | RecordDamaged] = {}  # By key.
        self.current: Mapping[str, Member] = MappingProxyType(self._current)
        self.unreadable: Mapping[str, NewerFormat | RecordDamaged] = MappingProxyType(self._unreadable)

    def apply(self, changes: Iterable[Change]) -> list[MemberEvent]:
        """Apply key changes and return the resulting events in order."""
        events: list[MemberEvent] = []
        for change in changes:
            self._set_record(change.key, change.item if isinstance(change, Changed) else None, events)
        return events

    def replace(self, items: Mapping[str, KeyValue], *, anew: bool = False) -> list[MemberEvent]:
        """Replace all records and return the events, departures first.

        With `anew`, incarnations are not comparable, so all previous members leave.
        """
        events: list[MemberEvent] = []
        for key in [key for key in (*self._records, *self._unreadable) if anew or key not in items]:
            self._set_record(key, None, events)
        for item in sorted(items.values(), key=lambda item: item.create_revision):
            known = self._records.get(item.key)
            if known is None or (known.revision, known.incarnation) != (item.mod_revision, item.create_revision):
                self._set_record(item.key, item, events)
        return events

    def _set_record(self, key: str, item: KeyValue | None, events: list[MemberEvent]) -> None:
        """Replace the record at `key`, or remove it if `item` is None, and append any events."""
        self._unreadable.pop(key, None)
        if (previous := self._records.pop(key, None)) is not None:
            del self._by_name[previous.name][key]
        if item is not None:
            try:
                member = self._records[key] = unpack_member(self._store, self._cluster, item)
            except (NewerFormat, RecordDamaged) as error:
                self._unreadable[key] = error
            else:
                self._by_name.setdefault(member.name, {})[key] = member
        self._update_current(key, events)

    def _update_current(self, key: str, events: list[MemberEvent]) -> None:
        """Recompute the current member for this key's name and append any events."""
        name = key.rsplit("/", 2)[-2]
        of_name = self._by_name.get(name, {})
        before = self._current.get(name)
        after = max(of_name.values(), key=lambda member: member.incarnation, default=None)
        if not of_name:
            self._by_name.pop(name, None)
        if before is after:
            return
        if before is not None and after is not None and before.incarnation == after.incarnation:
            self._current[name] = after
            if before.info != after.info:
                events.append(Updated(after, before))
            return
        if before is not None:
            del self._current[name]
            events.append(Left(before))
        if after is not None:
            self._current[name] = after
            events.append(Joined(after))


class Members(Mapping[str, Member]):
    """A live mapping of names to cluster members. Created by `members`.

    Each name maps to its highest incarnation. Use `for` to list the current members and `async for` to receive
    membership events.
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
    def unreadable(self) -> Mapping[str, NewerFormat | RecordDamaged]:
        """A live, read-only mapping of keys to errors for records that are corrupt or in a newer format."""
        return self._roster.unreadable

    def __aiter__(self) -> Members:
        return self

    async def __anext__(self) -> MemberEvent | Resynced:
        """Return the next `Joined`, `Updated` or `Left` event since the view was opened.

        For each name the order is Joined, any number of Updated, then Left. `Resynced` means that events were skipped,
        so reread the mapping. This is a checkpoint, and cancellation loses nothing. Raises `LeaseContractViolation`
        after the block exits.
        """
        return await self._queue.take()

    async def until(self, predicate: Callable[[Members], object]) -> None:
        """Wait until `predicate(members)` is true; see `PrefixView.until`."""
        await self._view.until(lambda _: predicate(self))

    def close(self) -> None:
        """Stop delivering events. Current and future readers get `LeaseContractViolation`."""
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
async def members(hub: WatchHub, cluster: str = "default") -> AsyncGenerator[Members]:
    """Yield a live view of a cluster's members. The caller need not be a member.

    Entering waits for the initial list; see `WatchHub.view` for errors. Views of one cluster share a watch. Raises
    `ArgumentRefused` if `cluster` contains a slash.
    """
    prefix = cluster_prefix(cluster)
    async with hub.view(prefix) as view:
        seen = Members(view, hub.store.uid, cluster, hub.settings.queue)
        try:
            yield seen
        finally:
            seen.close()
