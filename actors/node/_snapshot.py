"""What a node holds, for people and for tests."""

from __future__ import annotations

from typing import TYPE_CHECKING

import attrs

if TYPE_CHECKING:
    from transport.link import LinkStats

    from ._node import Node


@attrs.frozen
class PeerSnapshot:
    """Another node, as this one sees it."""

    node: str
    up: bool
    """Whether there is a link now."""
    refs: int
    """Actors there that somebody here knows."""
    waiting: int
    """Requests that have left, and have no answer yet."""
    in_hand: int
    """Requests from there that have no answer yet."""
    link: LinkStats | None


@attrs.frozen
class NodeSnapshot:
    """A node at one moment."""

    name: str
    addresses: tuple[str, ...]
    exports: dict[str, str]
    """The paths of the actors that others may find, by name."""
    refused: int
    """Messages that were told by other nodes and could not be taken."""
    strangers: dict[str, int]
    """How many connections never became links, by the code of the error, or `full`."""
    peers: tuple[PeerSnapshot, ...]


def take_snapshot(node: Node) -> NodeSnapshot:
    """The node as it stands. Sync."""
    local = node.home_
    peers = (
        PeerSnapshot(
            name, session.is_up, session.refs, len(session.asks), len(session.inbound_asks),
            None if session.link is None else session.link.stats(),
        )
        for name, session in sorted(local.sessions.items())
    )  # fmt: skip
    return NodeSnapshot(
        node.name,
        tuple(str(address) for address in node.addresses),
        node.exports,
        local.refused,
        dict(node.refused),
        tuple(peers),
    )
