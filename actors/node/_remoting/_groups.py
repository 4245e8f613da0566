"""Distributed groups. Each node announces the memberships of its own actors to its peers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, TypeVar, final

import msgspec

from actors._errors import ActorTypeMismatch, InvalidSetting
from actors._routing._group import Group
from lifecycle._util._logs import get_logger
from lifecycle._util._struct import Struct
from transport.wire import Operation

from ._exports import check_actor_type, type_names_of
from ._remote_cell import RemoteCell

if TYPE_CHECKING:
    from collections.abc import Iterator

    from actors._core._cell import Cell
    from actors._core._ref import Ref
    from transport.wire import Frame

    from ._local_node import LocalNode
    from ._session import PeerSession

M = TypeVar("M")

MAX_MEMBERSHIPS: Final = 10_000
"""Maximum group memberships per peer. Further ones are ignored."""

_log = get_logger("tenure.actors.node")


class GroupMembership(Struct, frozen=True):
    """An announcement that an actor joined or left a group."""

    group: str
    address: str = ""
    """The actor's address. Empty marks the end of the initial snapshot."""
    bodies: tuple[str, ...] = ()
    """The names of the actor's type and its base classes. Empty if the actor left."""


_read_membership: Final = msgspec.msgpack.Decoder(GroupMembership).decode


@final
class NodeGroup(Group[M]):
    """A group with members on any connected node. Each actor joins on its own node."""

    def __init__(self, name: str, specimen: str, groups: GroupRegistry) -> None:
        super().__init__(name)
        self.specimen = specimen
        self._groups = groups

    def join(self, ref: Ref[M], /) -> None:
        """Add `ref` like `Group.join`, announce it to all peers, and let them send to it.

        Raises `ActorTypeMismatch` for another actor type, and `InvalidSetting` for a remote actor.
        """
        cell = ref.mailbox_.cell
        if isinstance(cell, RemoteCell):
            raise InvalidSetting(f"Actor {cell.path} is remote. Add it to group {self.name!r} on its own node.")
        check_actor_type(cell, self.specimen)
        is_new = ref not in self._joined
        super().join(ref)
        if is_new and ref in self._joined:
            self._groups.on_joined(self.name, cell)

    def add_remote(self, ref: Ref[Any]) -> None:
        """Add a remote member without announcing it."""
        super().join(ref)

    def left_(self, ref: Ref[Any]) -> None:
        super().left_(ref)
        if not isinstance(ref.mailbox_.cell, RemoteCell):
            self._groups.on_left(self.name, ref.mailbox_.cell)


@final
class GroupMemberships:
    """The memberships of one peer. Each link starts with a full snapshot, so a disconnect loses no change."""

    def __init__(self) -> None:
        self._known: dict[str, dict[str, GroupMembership]] = {}
        self._count = 0
        self._resent: set[GroupMembership] | None = None
        """The part of the snapshot received so far, or None once it is complete."""

    def __iter__(self) -> Iterator[GroupMembership]:
        return iter([membership for memberships in self._known.values() for membership in memberships.values()])

    def begin(self) -> None:
        """Start receiving a snapshot."""
        self._resent = set()

    def add(self, membership: GroupMembership) -> bool:
        """Record a membership. Return False if the limit is reached."""
        memberships = self._known.get(membership.address)
        if memberships is None or membership.group not in memberships:
            if self._count >= MAX_MEMBERSHIPS:
                return False
            self._count += 1
            memberships = self._known.setdefault(membership.address, {})
        memberships[membership.group] = membership
        if self._resent is not None:
            self._resent.add(membership)
        return True

    def drop(self, membership: GroupMembership) -> bool:
        """Remove a membership. Return False if it was unknown."""
        memberships = self._known.get(membership.address, {})
        if memberships.pop(membership.group, None) is None:
            return False
        self._count -= 1
        if not memberships:
            del self._known[membership.address]
        return True

    def ended(self, address: str) -> None:
        """Remove all memberships of a stopped actor."""
        self._count -= len(self._known.pop(address, ()))

    def complete(self) -> list[GroupMembership]:
        """Finish the snapshot, and return the stale memberships that it omitted."""
        resent, self._resent = self._resent, None
        return [] if resent is None else [membership for membership in self if membership not in resent]


@final
class GroupRegistry:
    """The distributed groups of a node, by name."""

    def __init__(self, local: LocalNode) -> None:
        self._local = local
        self._groups: dict[str, NodeGroup[Any]] = {}

    def group(self, name: str, specimen: str) -> NodeGroup[Any]:
        """Return a group, creating it from the known memberships on first use.

        Raises `ActorTypeMismatch` if it exists with another actor type.
        """
        group = self._groups.get(name)
        if group is None:
            group = self._groups[name] = NodeGroup(name, specimen, self)
            for session in self._local.sessions.values():
                for membership in session.memberships:
                    self._add_remote(session, membership)
        elif group.specimen != specimen:
            raise ActorTypeMismatch(f"the group {name}", specimen, group.specimen)
        return group

    # -- local changes

    def on_joined(self, group: str, cell: Cell) -> None:
        """Announce that a local actor joined a group."""
        membership = self._membership(group, cell)
        for session in self._local.sessions.values():
            self._announce(session, membership)

    def on_left(self, group: str, cell: Cell) -> None:
        """Announce that a local actor left a group or is stopping."""
        address = self._local.export_table.known(cell)
        if address is not None:
            for session in self._local.sessions.values():
                self._announce(session, GroupMembership(group, address))

    def announce_all(self, session: PeerSession) -> None:
        """Send a snapshot of the local memberships on a new link."""
        session.memberships.begin()
        for group in self._groups.values():
            for ref in group.members:
                cell = ref.mailbox_.cell
                if not isinstance(cell, RemoteCell):
                    self._announce(session, self._membership(group.name, cell))
        self._announce(session, GroupMembership(""))

    def _membership(self, group: str, cell: Cell) -> GroupMembership:
        return GroupMembership(group, self._local.export_table.admit(cell).address, type_names_of(cell))

    def _announce(self, session: PeerSession, membership: GroupMembership) -> None:
        if session.outbound is not None:
            if membership.bodies:
                session.announced.add(membership.address)
            session.outbound.send_control(Operation.PLACE, membership)

    # -- remote changes

    def on_frame(self, session: PeerSession, frame: Frame) -> None:
        """Apply a peer's announcement."""
        membership = _read_membership(frame.meta)
        if not membership.address:
            for gone in session.memberships.complete():
                self._remove_remote(session, gone)
        elif not membership.bodies:
            self._remove_remote(session, membership)
        elif session.memberships.add(membership):
            self._add_remote(session, membership)
        else:
            _log.warning(
                "Node %r exceeds the limit of %d group memberships. Ignoring %s.",
                session.node,
                MAX_MEMBERSHIPS,
                membership.address,
            )

    def _add_remote(self, session: PeerSession, membership: GroupMembership) -> None:
        group = self._groups.get(membership.group)
        if group is None:
            return
        if group.specimen in membership.bodies:
            group.add_remote(session.cell(membership.address).ref)
        else:
            _log.warning(
                "Ignoring actor %s of node %r in group %r: it is not a %s.",
                membership.address, session.node, group.name, group.specimen,
            )  # fmt: skip

    def _remove_remote(self, session: PeerSession, membership: GroupMembership) -> None:
        if not session.memberships.drop(membership):
            return
        group, cell = self._groups.get(membership.group), session.known(membership.address)
        if group is not None and cell is not None:
            group.leave(cell.ref)
