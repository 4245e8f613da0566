"""The errors of links. Texts say what happened, to which peer, and what to do; never what a secret is."""

from __future__ import annotations

import enum
from typing import ClassVar

from .._errors import TransportError


class Why(enum.Enum):
    """Why a link that was up has ended."""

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
    """Root of the errors of links."""


class LinkSettingsInvalid(LinkError):
    """Settings, an identity or an address were refused. `mistakes` holds every one of them, each a sentence."""

    def __init__(self, mistakes: tuple[str, ...]) -> None:
        super().__init__(mistakes)
        self.mistakes = mistakes

    def __str__(self) -> str:
        return "Invalid settings: " + "; ".join(self.mistakes)


class InsecureRefused(LinkError):
    """An address would carry frames, or admit peers, without protection. `problem` says what is missing."""

    def __init__(self, address: str, problem: str) -> None:
        super().__init__(address, problem)
        self.address = address
        self.problem = problem

    def __str__(self) -> str:
        return f"Refusing an insecure link at {self.address}: {self.problem}"


class OutboxFull(LinkError):
    """A frame was not taken: `queued` bytes wait for `peer` in its lane already. `post_wait` waits for room."""

    def __init__(self, peer: str, queued: int) -> None:
        super().__init__(peer, queued)
        self.peer = peer
        self.queued = queued

    def __str__(self) -> str:
        return f"Send queue for {self.peer} is full ({self.queued} bytes). Use post_wait() to wait for capacity."


class FrameTooLarge(LinkError):
    """A frame of `size` bytes was not taken, since its lane carries frames of `limit` bytes at most."""

    def __init__(self, size: int, limit: int) -> None:
        super().__init__(size, limit)
        self.size = size
        self.limit = limit

    def __str__(self) -> str:
        return f"Frame of {self.size} bytes exceeds the lane's limit of {self.limit}. Split it or use the bulk lane."


class LinkLost(LinkError):
    """The link has ended, so a frame was not taken. `peer` is the node, `why` the reason, `detail` for people."""

    def __init__(self, peer: str, why: Why, detail: str = "") -> None:
        super().__init__(peer, why, detail)
        self.peer = peer
        self.why = why
        self.detail = detail

    def __str__(self) -> str:
        detail = f" ({self.detail})" if self.detail else ""
        return f"Link to {self.peer} is closed: {self.why.value}{detail}"


class HandshakeFailed(LinkError):
    """A connection never became a link. `peer` is where it led, `problem` what was wrong, `told` whether the peer said
    so rather than this side."""

    code: ClassVar[str] = "failed"
    advice: ClassVar[str] = "checkthe peer's log"

    def __init__(self, peer: str, problem: str, *, told: bool = False) -> None:
        super().__init__(peer, problem)
        self.peer = peer
        self.problem = problem
        self.told = told

    def __str__(self) -> str:
        return f"Cannot connect with {self.peer}: {self.problem}; {self.advice}."


class ConnectFailed(HandshakeFailed):
    """There is no connection, or it broke before the handshake was over. The cause, if any, is the system's error."""

    code = "connect"
    advice = "check that the peer is running and listening on that address"


class TlsFailed(HandshakeFailed):
    """TLS did not come about: a wrong certificate, an unknown authority, no TLS there. The cause is the SSL error."""

    code = "tls"
    advice = "checkboth certificates, their names and their authority"


class HandshakeTimedOut(HandshakeFailed):
    """The peer did not finish the handshake in time."""

    code = "late"
    advice = "checkthat the peer is a Tenure node and is not overloaded"


class PeerGarbled(HandshakeFailed):
    """What the peer said is no handshake of a link."""

    code = "garbled"
    advice = "checkthat the address belongs to a Tenure node"


class WrongVersion(HandshakeFailed):
    """The two nodes share no version of the protocol."""

    code = "version"
    advice = "upgrade the older node"


class WrongCluster(HandshakeFailed):
    """The peer belongs to another cluster."""

    code = "cluster"
    advice = "checkthe address and both nodes' cluster names"


class WrongFingerprint(HandshakeFailed):
    """The peer has another topology."""

    code = "fingerprint"
    advice = "give both nodes the same fingerprint"


class WrongToken(HandshakeFailed):
    """The peer's token is another, or one of the two has none."""

    code = "token"
    advice = "give both nodes the same token"


class OwnNode(HandshakeFailed):
    """The connection led to a node with the id of this one."""

    code = "own"
    advice = "give each node a unique name"


class WrongCertificate(HandshakeFailed):
    """The peer's certificate is good, and another node's: the id that it gives is not among the names in it."""

    code = "certificate"
    advice = "issue a certificate that lists the node's name as a DNS name"


class NotAMember(HandshakeFailed):
    """One of the two nodes is no member of the cluster, or no longer, or has not been seen to join yet."""

    code = "member"
    advice = "checkthat both nodes have joined the cluster and hold valid leases"


class AlreadyLinked(HandshakeFailed):
    """There is another connection between the two nodes, and that one is kept."""

    code = "linked"
    advice = "use the existing link"


class StaleIncarnation(HandshakeFailed):
    """The peer is an earlier run of a node that has been seen to start anew since."""

    code = "stale"
    advice = "stop the outdated process"


REFUSALS: dict[str, type[HandshakeFailed]] = {
    kind.code: kind
    for kind in (PeerGarbled, WrongVersion, WrongCluster, WrongFingerprint, WrongToken, WrongCertificate, NotAMember,
                 OwnNode, AlreadyLinked, StaleIncarnation, HandshakeTimedOut)
}  # fmt: skip
"""What a peer can say why it refuses."""
