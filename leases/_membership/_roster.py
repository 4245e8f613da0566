"""Sans-I/O translation of key changes into membership events."""

from __future__ import annotations

from types import MappingProxyType
from typing import TYPE_CHECKING

import attrs

from leases._errors import NewerFormat, RecordDamaged
from leases._store._values import Changed

from ._member import unpack_member

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from leases._store._values import Change, KeyValue

    from ._member import Member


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

    def superseded(self) -> tuple[Member, ...]:
        """Return the members hidden by a later incarnation, oldest first."""
        older = [member for member in self._records.values() if self._current[member.name] is not member]
        return tuple(sorted(older, key=lambda member: member.incarnation))

    def apply(self, changes: Iterable[Change]) -> list[MemberEvent]:
        """Apply key changes and return the resulting events in order."""
        events: list[MemberEvent] = []
        for change in changes:
            self._remove_record(change.key, events, settle=not isinstance(change, Changed))
            if isinstance(change, Changed):
                self._add_record(change.item, events)
        return events

    def replace(self, items: Mapping[str, KeyValue], *, anew: bool = False) -> list[MemberEvent]:
        """Replace all records and return the events, departures first.

        With `anew`, incarnations are not comparable, so all previous members leave.
        """
        events: list[MemberEvent] = []
        for key in [key for key in (*self._records, *self._unreadable) if anew or key not in items]:
            self._remove_record(key, events, settle=True)
        for item in sorted(items.values(), key=lambda item: item.create_revision):
            known = self._records.get(item.key)
            if known is None or (known.revision, known.incarnation) != (item.mod_revision, item.create_revision):
                self._remove_record(item.key, events, settle=False)
                self._add_record(item, events)
        return events

    def _add_record(self, item: KeyValue, events: list[MemberEvent]) -> None:
        try:
            member = unpack_member(self._store, self._cluster, item)
        except (NewerFormat, RecordDamaged) as error:
            self._unreadable[item.key] = error
            self._update_current(item.key, events)
            return
        self._records[item.key] = member
        self._by_name.setdefault(member.name, {})[item.key] = member
        self._update_current(item.key, events)

    def _remove_record(self, key: str, events: list[MemberEvent], *, settle: bool) -> None:
        self._unreadable.pop(key, None)
        member = self._records.pop(key, None)
        if member is not None:
            self._by_name[member.name].pop(key)
        if settle:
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
