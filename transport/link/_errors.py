"""Link errors. Their messages never contain secrets."""

from __future__ import annotations

import enum
from typing import ClassVar

from lifecycle._util._error_classes import export_errors

from .._errors import TransportError


class Why(enum.Enum):
    """The reason that an established link closed."""

    CLOSED = "closed here"
    REPLACED = "replaced by another connection to the same node"
    PEER_CLOSED = "closed by the peer"
    SILENT = "the peer sent nothing for too long"
    UNREAD = "the peer did not read what it was sent"
    BROKEN = "the connection broke"
    VIOLATION = "the peer broke the protocol"
    FAILED = "what takes the frames raised an error"
    CANCELLED = "its task was cancelled"


class LinkError(TransportError):
    """Base class of link errors."""


class LinkSettingsInvalid(LinkError, ValueError):
    """Link settings, an identity or an address are invalid. `mistakes` has one message for each problem."""

    def __init__(self, mistakes: tuple[str, ...]) -> None:
        super().__init__(mistakes)
        self.mistakes = mistakes

    def __str__(self) -> str:
        return "Invalid settings: " + "; ".join(self.mistakes)


class InsecureRefused(LinkError, ValueError):
    """An address lacks required encryption or authentication, as described by `problem`."""

    def __init__(self, address: str, problem: str) -> None:
        super().__init__(address, problem)
        self.address = address
        self.problem = problem

    def __str__(self) -> str:
        return f"Refusing an insecure link at {self.address}: {self.problem}"


class OutboxFull(LinkError):
    """A send queue to `peer` is full, with `queued` bytes. Use `post_wait` for backpressure."""

    def __init__(self, peer: str, queued: int) -> None:
        super().__init__(peer, queued)
        self.peer = peer
        self.queued = queued

    def __str__(self) -> str:
        return f"Send queue for {self.peer} is full ({self.queued} bytes). Use post_wait() to wait for capacity."


class FrameTooLarge(LinkError):
    """A frame of `size` bytes exceeds its priority's `limit`: for bulk frames, the lower of the two nodes'."""

    def __init__(self, size: int, limit: int, setting_: str = "the limit in LinkSettings") -> None:
        super().__init__(size, limit, setting_)
        self.size = size
        self.limit = limit
        self._setting = setting_

    def __str__(self) -> str:
        return f"Frame of {self.size} bytes exceeds the limit of {self.limit}. Split it, or raise {self._setting}."


class LinkLost(LinkError):
    """The link to `peer` is closed. `why` is the reason, and `detail` is human-readable."""

    def __init__(self, peer: str, why: Why, detail: str = "") -> None:
        super().__init__(peer, why, detail)
        self.peer = peer
        self.why = why
        self.detail = detail

    def __str__(self) -> str:
        detail = f" ({self.detail})" if self.detail else ""
        return f"Link to {self.peer} is closed: {self.why.value}{detail}"


class HandshakeFailed(LinkError):
    """A link to the address `peer` could not be established.

    `problem` describes the failure, and `told` is true if the peer reported it.
    """

    code: ClassVar[str] = "failed"
    advice: ClassVar[str] = "check the peer's log"

    def __init__(self, peer: str, problem: str, *, told: bool = False) -> None:
        super().__init__(peer, problem)
        self.peer = peer
        self.problem = problem
        self.told = told

    def __str__(self) -> str:
        return f"Cannot connect with {self.peer}: {self.problem}; {self.advice}."


class ConnectFailed(HandshakeFailed):
    """The connection failed, or broke during the handshake. `__cause__` is the `OSError`, if any."""

    code = "connect"
    advice = "check that the peer is running and listening on that address"


class TlsFailed(HandshakeFailed):
    """The TLS handshake failed, for example on an untrusted certificate. `__cause__` is the SSL error."""

    code = "tls"
    advice = "check the TLS settings and certificates of both nodes"


class HandshakeTimedOut(HandshakeFailed):
    """The peer did not finish the handshake in time."""

    code = "late"
    advice = "check that the peer is a Tenure node and is not overloaded"


class PeerGarbled(HandshakeFailed):
    """The peer sent an invalid handshake."""

    code = "garbled"
    advice = "check that the address belongs to a Tenure node"


class WrongVersion(HandshakeFailed):
    """The two nodes share no version of the protocol."""

    code = "version"
    advice = "upgrade the older node"


class WrongCluster(HandshakeFailed):
    """The peer belongs to another cluster."""

    code = "cluster"
    advice = "check the address and both nodes' cluster names"


class WrongFingerprint(HandshakeFailed):
    """The peer has a different configuration fingerprint."""

    code = "fingerprint"
    advice = "give both nodes the same fingerprint"


class WrongToken(HandshakeFailed):
    """Authentication failed because the tokens differ or only one node has one."""

    code = "token"
    advice = "give both nodes the same token"


class OwnNode(HandshakeFailed):
    """The peer has the same name as this node."""

    code = "own"
    advice = "give each node a unique name"


class WrongCertificate(HandshakeFailed):
    """The peer's certificate is valid, but does not list the peer's node name."""

    code = "certificate"
    advice = "issue a certificate that lists the node's name as a DNS name"


class NotAMember(HandshakeFailed):
    """One of the two nodes is not a cluster member, or the other has not yet seen it join."""

    code = "member"
    advice = "check that both nodes have joined the cluster and hold valid leases"


class AlreadyLinked(HandshakeFailed):
    """Another connection between the two nodes takes precedence."""

    code = "linked"
    advice = "use the existing link"


class StaleIncarnation(HandshakeFailed):
    """Another process with the same node name has replaced this one, and is still connected."""

    code = "stale"
    advice = "two running nodes have the same name, so stop or rename one of them"


REFUSALS: dict[str, type[HandshakeFailed]] = {
    kind.code: kind
    for kind in (PeerGarbled, WrongVersion, WrongCluster, WrongFingerprint, WrongToken, WrongCertificate, NotAMember,
                 OwnNode, AlreadyLinked, StaleIncarnation, HandshakeTimedOut)
}  # fmt: skip
"""The errors that a peer can report in a close frame, by code."""


export_errors("transport.link")
