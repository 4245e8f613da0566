"""Who a node is, and the limits of its links."""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from math import isfinite

import attrs

from ._errors import LinkSettingsInvalid

MIN_TOKEN_BYTES = 16
"""Bytes of a token."""

MAX_NAME_BYTES = 200
"""Bytes of a node id, a cluster name and a fingerprint."""


def _new_incarnation() -> int:
    return secrets.randbits(63)


def _token_bytes(token: bytes | str) -> bytes:
    return token.encode(errors="surrogateescape") if isinstance(token, str) else token


@attrs.frozen
class Identity:
    """What a node says of itself. Raises `LinkSettingsInvalid` with every mistake at once."""

    node: str
    """The node's id, alone in its cluster. Printable, 1 to 200 bytes."""

    cluster: str = "tenure"
    """Nodes of different clusters do not talk. At most 200 bytes."""

    fingerprint: str = ""
    """Of the topology: nodes with different ones do not talk. At most 200 bytes."""

    incarnation: int = attrs.field(factory=_new_incarnation)
    """This run of the node: drawn by lot, 0 to 2**63 - 1."""

    versions: tuple[int, int] = (1, 1)
    """The oldest and the newest protocol that this node speaks."""

    token: bytes = attrs.field(default=b"", repr=False, converter=_token_bytes)
    """The secret of the cluster, at least 16 bytes; empty for none. Never sent. Text is encoded as UTF-8."""

    def __attrs_post_init__(self) -> None:
        mistakes = tuple(self._validate())
        if mistakes:
            raise LinkSettingsInvalid(mistakes)

    def _validate(self) -> Iterator[str]:
        if not (self.node and self.node.isprintable()):
            yield "node must be a nonempty printable string"
        for field, text in (("node", self.node), ("cluster", self.cluster), ("fingerprint", self.fingerprint)):
            if len(text.encode("utf-8", "replace")) > MAX_NAME_BYTES:
                yield f"{field} must be at most {MAX_NAME_BYTES} bytes"
        if not 0 <= self.incarnation < 2**63:
            yield "incarnation must be from 0 to 2**63 - 1"
        if not 1 <= self.versions[0] <= self.versions[1] < 2**16:
            yield "versions must be an (oldest, newest) pair from 1 to 65535"
        if self.token and len(self.token) < MIN_TOKEN_BYTES:
            yield f"token must be at least {MIN_TOKEN_BYTES} bytes (got {len(self.token)})"


@attrs.frozen
class Peer:
    """The node at the other end of a link, as the handshake proved it."""

    node: str
    incarnation: int
    """Another number than before: the node has started anew, and remembers nothing."""

    version: int
    """The protocol that both ends speak on this link."""

    window: int
    """Bytes that may be under way to it in the bulk lane before it grants more."""

    dialed: bool
    """Whether this side made the connection."""

    address: str = ""
    """Where the connection leads, for people."""

    names: tuple[str, ...] = ()
    """The DNS names in its certificate; empty without mutual TLS."""


@attrs.frozen
class LinkSettings:
    """Limits and times of a link; seconds and bytes. Raises `LinkSettingsInvalid` with every mistake at once."""

    beat: float = 1.0
    """Seconds between heartbeats."""

    suspect: float = 3.0
    """Seconds of silence after which `Link.suspect` is true."""

    dead: float = 5.0
    """Seconds of silence after which the link ends."""

    handshake: float = 5.0
    """Seconds from the connection to the end of the handshake."""

    handshake_bytes: int = 4096
    """Bytes that a peer may send before it has proven itself."""

    close: float = 2.0
    """Seconds in which what is queued may still leave when the link is closed, and the peer may answer."""

    control_queue: int = 4 << 20
    """Bytes that may wait in the control lane."""

    control_frame: int = 65536
    """The largest frame of the control lane."""

    bulk_queue: int = 4 << 20
    """Bytes that may wait in the bulk lane; one larger frame may when it is alone."""

    bulk_frame: int = 64 << 20
    """The largest frame of the bulk lane, in both directions."""

    window: int = 1 << 19
    """Bytes that the peer may send in the bulk lane before they have been taken. What comes in the control lane may
    have to wait for them; and no more than these come in a round trip, which counts over a long distance."""

    chunk: int = 65536
    """Bytes of a bulk frame that are sent at a time. Control frames go between two chunks."""

    def __attrs_post_init__(self) -> None:
        mistakes = tuple(self._validate())
        if mistakes:
            raise LinkSettingsInvalid(mistakes)

    def _validate(self) -> Iterator[str]:
        for field in ("beat", "suspect", "dead", "handshake", "close"):
            value: float = getattr(self, field)
            if not (isfinite(value) and value > 0):
                yield f"{field} must be a number of seconds above 0"
        if not self.beat < self.suspect <= self.dead:
            yield "heartbeat settings must satisfy beat < suspect <= dead"
        for field, least, most in (
            ("handshake_bytes", 1024, 1 << 20), ("control_queue", 1, 1 << 31), ("control_frame", 1, 1 << 20),
            ("bulk_queue", 1, 1 << 31), ("bulk_frame", 1, 1 << 31), ("window", 4096, 1 << 30), ("chunk", 1024, 1 << 20),
        ):  # fmt: skip
            if not least <= getattr(self, field) <= most:
                yield f"{field} must be from {least} to {most} bytes"
