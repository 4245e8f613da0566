"""The other members of a cluster, as this node sees them, and the links to them that it keeps up."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, final

import attrs

from transport.link import LinkError, NotAMember

if TYPE_CHECKING:
    from actors.node._node import Node
    from leases import Member, Members
    from transport.link import Dialer, Peer

_log = logging.getLogger("tenure.actors.node")

RUN: Final = "tenure.run"
"""In the metadata of a member's record: the run of its node, which its links name too."""

NOWHERE: Final = "nowhere"
"""The address of a node that does not listen."""

YIELDS: Final = 0.3
"""Seconds that a node which has joined earlier has to dial one that came later."""


@attrs.define(eq=False)
class _Other:
    """Another member, and who keeps the link to it."""

    member: Member
    dialer: Dialer | None = None

    def hang_up(self) -> None:
        if self.dialer is not None:
            self.dialer.stop()
            self.dialer = None


@final
class ClusterPeers:
    """Of two members the one that has joined later dials, so that there is one link between them."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._cluster = node.settings.cluster
        self._others: dict[str, _Other] = {}
        self._me: Member | None = None

    def __len__(self) -> int:
        return len(self._others)

    @property
    def members(self) -> list[Member]:
        return [other.member for other in self._others.values()]

    def look(self, seen: Members, me: Member | None) -> None:
        """Give up who is gone, and dial who is new, once this node is a member itself."""
        self._me = me
        for name, other in list(self._others.items()):
            member = seen.get(name)
            if member is None or _life(member) != _life(other.member):
                del self._others[name]
                other.hang_up()
                self._node.give_up(name, f"it is no member of {self._cluster} any more")
        for name, member in seen.items():
            if name == self._node.name:
                continue
            known = self._others.setdefault(name, _Other(member))
            if known.member.address != member.address:
                known.hang_up()
            known.member = member
            self._dial(known)

    def dial_anew(self) -> None:
        """The node has started again, without any of its links."""
        for other in self._others.values():
            other.dialer = None
            self._dial(other)

    def forget(self) -> list[str]:
        """Keep up no link any more; returns who they were."""
        others, self._others, self._me = self._others, {}, None
        for other in others.values():
            other.hang_up()
        return list(others)

    def admit(self, peer: Peer) -> None:
        """Raise `NotAMember` unless it is one of them, in the run that has joined."""
        other = self._others.get(peer.node)
        if other is None:
            raise NotAMember(peer.address, f"{peer.node} is no member of {self._cluster}, as far as is known here")
        if _life(other.member)[1] != str(peer.incarnation):
            raise NotAMember(peer.address, f"this is not the run of {peer.node} that has joined {self._cluster}")

    def _dial(self, other: _Other) -> None:
        member, me = other.member, self._me
        if me is None or other.dialer or not _life(member)[1] or member.address == NOWHERE or not self._node.is_running:
            return
        dials_first = member.incarnation > me.incarnation or me.address == NOWHERE
        try:
            other.dialer = self._node.dial(member.address, member.name, yields=0.0 if dials_first else YIELDS)
        except LinkError as error:
            _log.error("%s cannot be dialed: %s", member.name, error)


def _life(member: Member) -> tuple[int, str]:
    """Tells it from other lives of the same name, also in a store that has begun to count anew."""
    return member.incarnation, member.metadata.get(RUN, "")
