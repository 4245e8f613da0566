"""Node identities, and the timeouts and limits of links."""

from collections.abc import Iterator

import attrs

from lifecycle._util._durations import to_seconds
from lifecycle._util._environment import id_random
from lifecycle._util._validation import is_finite

from ._errors import LinkSettingsInvalid

MIN_TOKEN_BYTES = 16

MAX_NAME_BYTES = 200
"""The size limit for node names, cluster names and fingerprints."""

MAX_BULK_FRAME = 1 << 31


def _new_incarnation() -> int:
    return id_random().getrandbits(63)


def _token_bytes(token: bytes | str) -> bytes:
    return token.encode(errors="surrogateescape") if isinstance(token, str) else token


@attrs.frozen
class Identity:
    """The identity that a node presents in handshakes. Raises `LinkSettingsInvalid`, listing every invalid field."""

    node: str
    """The node's name, unique within its cluster. Printable, 1 to 200 bytes."""

    cluster: str = "tenure"
    """The cluster name, which must match the peer's. At most 200 bytes."""

    fingerprint: str = ""
    """A configuration fingerprint, which must match the peer's. At most 200 bytes."""

    incarnation: int = attrs.field(factory=_new_incarnation)
    """A random number from 0 to 2**63 - 1 that changes when the node restarts."""

    versions: tuple[int, int] = (1, 1)
    """The oldest and newest supported protocol versions."""

    token: bytes = attrs.field(default=b"", repr=False, converter=_token_bytes)
    """The shared secret: at least 16 bytes, or empty for none. Never transmitted. A string is encoded as UTF-8."""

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
    """The authenticated node at the other end of a link."""

    node: str
    incarnation: int
    """The peer's incarnation number. A change means that it restarted and lost its state."""

    version: int
    """The negotiated protocol version."""

    window: int
    """The peer's receive window for bulk frames, in bytes."""

    dialed: bool
    """Whether this side made the connection."""

    address: str = ""
    """The remote address, for display."""


@attrs.frozen(kw_only=True)
class LinkSettings:
    """Timeouts and size limits of a link. Raises `LinkSettingsInvalid`, listing every invalid field."""

    beat: float = attrs.field(default=1.0, converter=to_seconds)
    """Seconds between heartbeats."""

    dead: float = attrs.field(default=5.0, converter=to_seconds)
    """Seconds of silence after which the link is aborted."""

    handshake: float = attrs.field(default=5.0, converter=to_seconds)
    """The handshake timeout in seconds."""

    handshake_bytes: int = 4096
    """Maximum bytes accepted from a peer before authentication."""

    close: float = attrs.field(default=2.0, converter=to_seconds)
    """The timeout in seconds for a graceful close, which flushes the queues and waits for the peer."""

    control_queue: int = 4 << 20
    """Maximum bytes in the control queue."""

    control_frame: int = 65536
    """Maximum bytes in a control frame."""

    bulk_queue: int = 4 << 20
    """Maximum bytes in the bulk queue. An empty queue accepts one larger frame."""

    bulk_frame: int = 64 << 20
    """Maximum bytes in a bulk frame, sent or received. If the peer's value differs, the lower one applies."""

    window: int = 1 << 19
    """The receive window for bulk frames, in bytes.

    Throughput is limited to one window per round trip, and a control frame may be delayed by up to one window of bulk
    data.
    """

    chunk: int = 65536
    """Bytes of a bulk frame sent at a time. Control frames are interleaved between chunks."""

    def __attrs_post_init__(self) -> None:
        mistakes = tuple(self._validate())
        if mistakes:
            raise LinkSettingsInvalid(mistakes)

    def _validate(self) -> Iterator[str]:
        for field in ("beat", "dead", "handshake", "close"):
            value: float = getattr(self, field)
            if not (is_finite(value) and value > 0):
                yield f"{field} must be a number of seconds above 0"
        if is_finite(self.beat) and is_finite(self.dead) and self.beat >= self.dead:
            yield "heartbeat settings must satisfy beat < dead"
        for field, minimum, maximum in (
            ("handshake_bytes", 1024, 1 << 20), ("control_queue", 1, 1 << 31), ("control_frame", 1, 1 << 20),
            ("bulk_queue", 1, 1 << 31), ("bulk_frame", 1, MAX_BULK_FRAME), ("window", 4096, 1 << 30),
            ("chunk", 1024, 1 << 20),
        ):  # fmt: skip
            value = getattr(self, field)
            if not (is_finite(value) and minimum <= value <= maximum):
                yield f"{field} must be from {minimum} to {maximum} bytes"
