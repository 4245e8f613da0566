"""Groups that all linked nodes have in common: each tells the others which of its own actors are in which."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any, Final, TypeVar, final

import msgspec

from actors._errors import InvalidSetting, WrongSpecimen
from actors._routing._group import Group
from lifecycle._util._struct import Struct
from transport.wire import Operation

from ._exports import bodies_of, check_made_from
from ._remote_cell import RemoteCell

if TYPE_CHECKING:
    from collections.abc import Iterator

    from actors._core._cell import Cell
    from actors._core._ref import Ref
    from transport.wire import Frame

    from ._local_node import LocalNode
    from ._session import PeerSession

M = TypeVar("M")

MOST_PLACES: Final = 10_000
"""Places in groups that one node may have; others are not seen."""

_log = logging.getLogger("tenure.actors.node")


class GroupMembership(Struct, frozen=True):
    """An actor in a group."""

    group: str
    address: str = ""
    """Empty when all places have been told."""
    bodies: tuple[str, ...] = ()
    """What it is made from: its class and those that it derives from, or its function. Empty when it has left."""


_read_place: Final = msgspec.msgpack.Decoder(GroupMembership).decode


@final
class NodeGroup(Group[M]):
    """A group whose members may be on any node. Actors of this process join it here, those of others there."""

    def __init__(self, name: str, specimen: str, groups: Groups) -> None:
        super().__init__(name)
        self.specimen = specimen
        self._groups = groups

    def join(self, ref: Ref[M], /) -> None:
        """Take `ref` in, for all nodes, which may send to it from now on. Otherwise like `Group.join`.

        Raises `WrongSpecimen` for one that was made from another body, and `InvalidSetting` for an actor elsewhere.
        """
        cell = ref.box_.cell
        if isinstance(cell, RemoteCell):
            raise InvalidSetting(f"{cell.path} is on another node: let it join {self.name} there")
        check_made_from(cell, self.specimen)
        is_new = ref not in self._joined
        super().join(ref)
        if is_new and ref in self._joined:
            self._groups.came(self.name, cell)

    def see(self, ref: Ref[Any]) -> None:
        """A member of another node."""
        super().join(ref)

    def left_(self, ref: Ref[Any]) -> None:
        super().left_(ref)
        if not isinstance(ref.box_.cell, RemoteCell):
            self._groups.left(self.name, ref.box_.cell)


@final
class GroupMemberships:
    """Where actors of one other node are, as it tells: a link begins with all of them, so that none is missed."""

    def __init__(self) -> None:
        self._known: dict[str, dict[str, GroupMembership]] = {}
        self._count = 0
        self._told: set[GroupMembership] | None = None
        """What the present link has told so far; None when it has told all."""

    def __iter__(self) -> Iterator[GroupMembership]:
        return iter([place for places in self._known.values() for place in places.values()])

    def begin(self) -> None:
        """There is a new link."""
        self._told = set()

    def take(self, place: GroupMembership) -> bool:
        """One that is told. False if there are too many."""
        places = self._known.get(place.address)
        if places is None or place.group not in places:
            if self._count >= MOST_PLACES:
                return False
            self._count += 1
            places = self._known.setdefault(place.address, {})
        places[place.group] = place
        if self._told is not None:
            self._told.add(place)
        return True

    def drop(self, place: GroupMembership) -> bool:
        """The actor is not there any more. False if it was not known to be."""
        places = self._known.get(place.address, {})
        if places.pop(place.group, None) is None:
            return False
        self._count -= 1
        if not places:
            del self._known[place.address]
        return True

    def ended(self, address: str) -> None:
        """An actor has ended."""
        self._count -= len(self._known.pop(address, ()))

    def complete(self) -> list[GroupMembership]:
        """All have been told. Those that were known, and are there no more."""
        told, self._told = self._told, None
        return [] if told is None else [place for place in self if place not in told]


@final
class Groups:
    """The groups of a node, by name, and the places of others' actors in them."""

    def __init__(self, home: LocalNode) -> None:
        self._home = home
        self._groups: dict[str, NodeGroup[Any]] = {}

    def group(self, name: str, specimen: str) -> NodeGroup[Any]:
        """The group with this name; made, and filled with those that are known, when it is asked for first. Raises
        `WrongSpecimen` if it was asked for with another body then."""
        group = self._groups.get(name)
        if group is None:
            group = self._groups[name] = NodeGroup(name, specimen, self)
            for session in self._home.sessions.values():
                for place in session.places:
                    self._see(session, place)
        elif group.specimen != specimen:
            raise WrongSpecimen(f"the group {name}", specimen, group.specimen)
        return group

    # -- what happens here

    def came(self, group: str, cell: Cell) -> None:
        """An actor of this process has joined."""
        place = self._place(group, cell)
        for session in self._home.sessions.values():
            self._tell(session, place)

    def left(self, group: str, cell: Cell) -> None:
        """An actor of this process has left, or has been told to end."""
        address = self._home.directory.known(cell)
        if address is not None:
            for session in self._home.sessions.values():
                self._tell(session, GroupMembership(group, address))

    def tell_all(self, session: PeerSession) -> None:
        """There is a new link."""
        session.places.begin()
        for group in self._groups.values():
            for ref in group.members:
                cell = ref.box_.cell
                if not isinstance(cell, RemoteCell):
                    self._tell(session, self._place(group.name, cell))
        self._tell(session, GroupMembership(""))

    def _place(self, group: str, cell: Cell) -> GroupMembership:
        return GroupMembership(group, self._home.directory.admit(cell).address, bodies_of(cell))

    def _tell(self, session: PeerSession, place: GroupMembership) -> None:
        if session.speech is not None:
            if place.bodies:
                session.known_there.add(place.address)
            session.speech.say(Operation.PLACE, place)

    # -- what others tell

    def heard(self, session: PeerSession, frame: Frame) -> None:
        """Another node tells of an actor of its own."""
        place = _read_place(frame.meta)
        if not place.address:
            for gone in session.places.complete():
                self._dismiss(session, gone)
        elif not place.bodies:
            self._dismiss(session, place)
        elif session.places.take(place):
            self._see(session, place)
        else:
            _log.warning("%s has over %d places in groups: %s is left out", session.node, MOST_PLACES, place.address)

    def _see(self, session: PeerSession, place: GroupMembership) -> None:
        group = self._groups.get(place.group)
        if group is None:
            return
        if group.specimen in place.bodies:
            group.see(session.cell(place.address).ref)
        else:
            _log.warning(
                "%s on %s is in the group %s, and no %s: it is left out",
                place.address, session.node, group.name, group.specimen,
            )  # fmt: skip

    def _dismiss(self, session: PeerSession, place: GroupMembership) -> None:
        if not session.places.drop(place):
            return
        group, cell = self._groups.get(place.group), session.known(place.address)
        if group is not None and cell is not None:
            group.leave(cell.ref)
