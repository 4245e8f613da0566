"""The interface through which a cluster restricts a node's peers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from transport.link import Peer


class AdmissionPolicy(Protocol):
    """A policy that decides which peers may connect."""

    def admit(self, peer: Peer) -> None:
        """Raise `HandshakeFailed` to reject `peer`."""
        ...

    def check(self) -> float:
        """Return the Trio time until which input may be accepted. If that has passed, disconnect the peers first."""
        ...
