"""Groups that all linked nodes have in common: each tells the others which of its own actors are in which."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any, Final, TypeVar, final

import msgspec

from actors._errors import InvalidSetting, WrongSpecimen
from actors._routing._group import Group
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
"""Places in groups that one node may have; others are not seen."""

_log = logging.getLogger("tenure.actors.node")


class GroupMembership(Struct, frozen=True):
    """An actor in a group."""

    group: str
    address: str = ""
    """Empty when all places have been told."""
    bodies: tuple[str, ...] = ()
    """What it is made from: its class and those that it derives from, or its function. Empty when it has left."""


_read_membership: Final = msgspec.msgpack.Decoder(GroupMembership).decode


@final
class NodeGroup(Group[M]):
    """A group whose members may be on any node. Actors of this process join it here, those of others there."""

    def __init__(self, name: str, specimen: str, groups: GroupRegistry) -> None:
        super().__init__(name)
        self.specimen = specimen
        self._groups = groups

    def join(self, ref: Ref[M], /) -> None:
        """Take `ref` in, for all nodes, which may send to it from now on. Otherwise like `Group.join`.

        Raises `WrongSpecimen` for one that was made from another body, and `InvalidSetting` for an actor elsewhere.
        """
        cell = ref.box_.cell
        if isinstance(cell, RemoteCell):
            raise InvalidSetting(f"Actor {cell.path} is remote. Add it to group {self.name!r} on its own node.")
        check_actor_type(cell, self.specimen)
        is_new = ref not in self._joined
        super().join(ref)
        if is_new and ref in self._joined:
            self._groups.on_joined(self.name, cell)

    def add_remote(self, ref: Ref[Any]) -> None:
        """A member of another node."""
        super().join(ref)

    def left_(self, ref: Ref[Any]) -> None:
        super().left_(ref)
        if not isinstance(ref.box_.cell, RemoteCell):
            self._groups.on_left(self.name, ref.box_.cell)


@final
class GroupMemberships:
    """Where actors of one other node are, as it tells: a link begins with all of them, so that none is missed."""

    def __init__(self) -> None:
        self._known: dict[str, dict[str, GroupMembership]] = {}
        self._count = 0
        self._resent: set[GroupMembership] | None = None
        """What the present link has told so far; None when it has told all."""

    def __iter__(self) -> Iterator[GroupMembership]:
        return iter([membership for memberships in self._known.values() for membership in memberships.values()])

    def begin(self) -> None:
        """There is a new link."""
        self._resent = set()

    def add(self, membership: GroupMembership) -> bool:
        """One that is told. False if there are too many."""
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
        """The actor is not there any more. False if it was not known to be."""
        memberships = self._known.get(membership.address, {})
        if memberships.pop(membership.group, None) is None:
            return False
        self._count -= 1
        if not memberships:
            del self._known[membership.address]
        return True

    def ended(self, address: str) -> None:
        """An actor has ended."""
        self._count -= len(self._known.pop(address, ()))

    def complete(self) -> list[GroupMembership]:
        """All have been told. Those that were known, and are there no more."""
        resent, self._resent = self._resent, None
        return [] if resent is None else [membership for membership in self if membership not in resent]


@final
class GroupRegistry:
    """The groups of a node, by name, and the places of others' actors in them."""

    def __init__(self, local: LocalNode) -> None:
        self._local = local
        self._groups: dict[str, NodeGroup[Any]] = {}

    def group(self, name: str, specimen: str) -> NodeGroup[Any]:
        """The group with this name; made, and filled with those that are known, when it is asked for first. Raises
        `WrongSpecimen` if it was asked for with another body then."""
        group = self._groups.get(name)
        if group is None:
            group = self._groups[name] = NodeGroup(name, specimen, self)
            for session in self._local.sessions.values():
                for membership in session.memberships:
                    self._add_remote(session, membership)
        elif group.specimen != specimen:
            raise WrongSpecimen(f"the group {name}", specimen, group.specimen)
        return group

    # -- what happens here

    def on_joined(self, group: str, cell: Cell) -> None:
        """An actor of this process has joined."""
        membership = self._membership(group, cell)
        for session in self._local.sessions.values():
            self._announce(session, membership)

    def on_left(self, group: str, cell: Cell) -> None:
        """An actor of this process has left, or has been told to end."""
        address = self._local.export_table.known(cell)
        if address is not None:
            for session in self._local.sessions.values():
                self._announce(session, GroupMembership(group, address))

    def announce_all(self, session: PeerSession) -> None:
        """There is a new link."""
        session.memberships.begin()
        for group in self._groups.values():
            for ref in group.members:
                cell = ref.box_.cell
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

    # -- what others tell

    def on_frame(self, session: PeerSession, frame: Frame) -> None:
        """Another node tells of an actor of its own."""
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
