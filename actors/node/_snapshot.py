"""Snapshots of a node's state, for diagnostics and tests."""

from __future__ import annotations

from typing import TYPE_CHECKING

import attrs

if TYPE_CHECKING:
    from transport.link import LinkStats

    from ._node import Node


@attrs.frozen
class PeerSnapshot:
    """The state of the session with one peer."""

    node: str
    up: bool
    """Whether the peer is connected."""
    refs: int
    """The number of the peer's actors that are referenced locally."""
    waiting: int
    """The number of outgoing requests in flight."""
    in_hand: int
    """The number of incoming requests that have no reply yet."""
    link: LinkStats | None


@attrs.frozen
class NodeSnapshot:
    """The state of a node at one point in time."""

    name: str
    addresses: tuple[str, ...]
    exports: dict[str, str]
    """The paths of the exported actors, by export name."""
    refused: int
    """The number of incoming tells that were rejected."""
    strangers: dict[str, int]
    """Counts of rejected incoming connections by error code. `full` means a connection limit was reached."""
    peers: tuple[PeerSnapshot, ...]


def take_snapshot(node: Node) -> NodeSnapshot:
    """Return the current state of `node`."""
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
