"""Who may be linked to a node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from transport.link import Peer


class AdmissionPolicy(Protocol):
    """Says who may be linked to a node."""

    def admit(self, peer: Peer) -> None:
        """Raise `HandshakeFailed` for one that may not."""
        ...

    def check(self) -> float:
        """Until when, by Trio's clock, this node may take what others send it. If it may not any more, it has given
        them up when this returns."""
        ...
