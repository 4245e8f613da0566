"""A live view of a channel's sub-channels, owners, producers and consumers."""

from collections.abc import Callable
from typing import Any, Final

import attrs

from leases import Change, Changed, KeyValue, LeasesError
lazy from leases import PrefixView

from ._records import MemberRecord, SubChannelRecord, read

HAS_READY_KEY: Final = "ready-key"
"""The `MemberRecord.presence` of a client whose consumers are ready only while they have a ready key."""


@attrs.frozen
class SubChannel:
    """A sub-channel, with the revision of its record."""

    name: str
    revision: int
    is_open: bool


@attrs.frozen
class ChannelMember:
    """A producer or consumer that joined at revision `since`."""

    member: str
    since: int
    role: MemberRecord


def sub_order(sub: str) -> tuple[int, str]:
    """Return the key that sorts sub-channel names by number."""
    return len(sub), sub


class ChannelMembers:
    """The decoded member list of a channel. `on_change` is called synchronously after each change.

    A corrupt record is listed in `damaged` and otherwise ignored.
    """

    def __init__(self, store: str, prefix: str, view: PrefixView) -> None:
        self.subs: dict[str, SubChannel] = {}
        self.owners: dict[str, str] = {}
        self.idle: dict[str, str] = {}  # sub-channels whose owner asks for backlog, and that member
        self.producers: dict[str, ChannelMember] = {}
        self.consumers: dict[str, ChannelMember] = {}
        self._ready: dict[str, None] = {}  # the consumers that have a ready key
        self.damaged: dict[str, LeasesError] = {}
        self.settings: KeyValue | None = None  # the key that announces changed settings
        self.was_reset: bool = False
        """Whether the store was restored or emptied, which invalidates all known revisions."""
        self._store = store
        self._prefix = prefix
        self._view = view
        self.on_change: Callable[[], None] = lambda: None
        self._tables: dict[str, dict[str, Any]] = {
            "subs": self.subs,
            "owners": self.owners,
            "idle": self.idle,
            "producers": self.producers,
            "consumers": self.consumers,
            "ready": self._ready,
        }
        for item in view.items.values():
            self._take(item)
        view.on_change(self._changed)

    @property
    def damaged_subs(self) -> list[str]:
        """The sub-channels whose records cannot be read."""
        prefix = f"{self._prefix}subs/"
        return [key.removeprefix(prefix) for key in self.damaged if key.startswith(prefix)]

    @property
    def is_over(self) -> bool:
        """Whether the channel is gone. A live channel always has a sub-channel."""
        return not self.subs and not self.damaged_subs

    def is_ready(self, consumer: str) -> bool:
        """Return whether new messages should go to a consumer: it is not known to be dead or unreachable."""
        member = self.consumers.get(consumer)
        return member is None or member.role.presence != HAS_READY_KEY or consumer in self._ready

    def next_sub(self, consumer: str) -> str | None:
        """Return an open sub-channel of the ready consumer whose id follows that of `consumer`, cyclically."""
        others = [
            (owner < consumer, owner, sub)
            for sub, owner in self.owners.items()
            if owner != consumer and sub in self.subs and self.subs[sub].is_open and self.is_ready(owner)
        ]
        return min(others)[2] if others else None

    def _changed(self, changes: tuple[Change, ...], resynced: bool | None) -> None:
        if resynced is not None:
            self.was_reset = self.was_reset or resynced
            for table in (*self._tables.values(), self.damaged):
                table.clear()
            for item in self._view.items.values():
                self._take(item)
        else:
            for change in changes:
                if isinstance(change, Changed):
                    self._take(change.item)
                else:
                    self._drop(change.key)
        self.on_change()

    def _take(self, item: KeyValue) -> None:
        kind, _, name = item.key.removeprefix(self._prefix).partition("/")
        if kind == "owners":
            self.owners[name] = item.value.decode(errors="replace")
        elif kind == "idle":
            self.idle[name] = item.value.decode(errors="replace")
        elif kind == "ready":
            self._ready[name] = None
        elif kind == "settings":
            self.settings = item
        elif kind == "subs" and (sub := self._read(SubChannelRecord, item)) is not None:
            self.subs[name] = SubChannel(name, item.mod_revision, not sub.closing)
        elif kind == "producers" and (role := self._read(MemberRecord, item)) is not None:
            self.producers[name] = ChannelMember(name, item.create_revision, role)
        elif kind == "consumers" and (role := self._read(MemberRecord, item)) is not None:
            self.consumers[name] = ChannelMember(name, item.create_revision, role)

    def _read[R: (MemberRecord, SubChannelRecord)](self, kind: type[R], item: KeyValue) -> R | None:
        try:
            record = read(kind, self._store, item)
        except LeasesError as error:
            self._drop(item.key)
            self.damaged[item.key] = error
            return None
        self.damaged.pop(item.key, None)
        return record

    def _drop(self, key: str) -> None:
        kind, _, name = key.removeprefix(self._prefix).partition("/")
        if kind in self._tables:
            self._tables[kind].pop(name, None)
        self.damaged.pop(key, None)
