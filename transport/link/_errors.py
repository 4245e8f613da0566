"""Link errors. Their messages never contain secrets."""

import enum
from typing import Final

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
    """A send queue to `peer` is full, with `queued` bytes."""

    def __init__(self, peer: str, queued: int) -> None:
        super().__init__(peer, queued)
        self.peer = peer
        self.queued = queued

    def __str__(self) -> str:
        return f"Send queue for {self.peer} is full ({self.queued} bytes). Send it again when the queue has drained."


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


_ADVICE: Final = {
    "failed": "check the peer's log",
    "connect": "check that the peer is running and listening on that address",
    "tls": "check the TLS settings and certificates of both nodes",
    "late": "check that the peer is a Tenure node and is not overloaded",
    "garbled": "check that the address belongs to a Tenure node",
    "version": "upgrade the older node",
    "cluster": "check the address and both nodes' cluster names",
    "fingerprint": "give both nodes the same fingerprint",
    "token": "give both nodes the same token",
    "own": "give each node a unique name",
    "certificate": "issue a certificate that lists the node's name as a DNS name",
    "member": "check that both nodes have joined the cluster and hold valid leases",
    "linked": "use the existing link",
    "stale": "two running nodes have the same name, so stop or rename one of them",
}
"""The remedy for each `HandshakeFailed.code`. The codes are part of the protocol, and are labels of metrics."""

REFUSALS: Final = frozenset(_ADVICE) - {"failed", "connect", "tls"}
"""The codes that a peer can report in a close frame."""


class HandshakeFailed(LinkError):
    """A link to the address `peer` could not be established. `__cause__` is the socket or SSL error, if any.

    `code` is the kind of failure, such as "connect", "tls" or "token". `problem` describes it, and `told` is true if
    the peer reported it.
    """

    def __init__(self, peer: str, problem: str, code: str = "failed", *, told: bool = False) -> None:
        super().__init__(peer, problem, code)
        self.peer = peer
        self.problem = problem
        self.code = code
        self.told = told

    def __str__(self) -> str:
        return f"Cannot connect with {self.peer}: {self.problem}; {_ADVICE.get(self.code, _ADVICE['failed'])}."


export_errors("transport.link")
