"""The sans-I/O mutual authentication of two nodes over an open WebSocket.

The order is: dialer's hello, acceptor's hello, dialer's proof, acceptor's proof. A proof is an HMAC, keyed by the
token, of the prover's role and both hellos, including their nonces. The acceptor proves itself last, so an
unauthenticated client never receives anything derived from the token.
"""

import hashlib
import hmac
import secrets
from collections.abc import Callable
from typing import Annotated, Final, final

import msgspec

from ._errors import REFUSALS, HandshakeFailed
from ._settings import MAX_NAME_BYTES, Identity, Peer

NONCE: Final = 32

_Name = Annotated[str, msgspec.Meta(max_length=MAX_NAME_BYTES)]
_Number = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class _Hello(msgspec.Struct, frozen=True, tag="hello", tag_field="is"):
    node: Annotated[str, msgspec.Meta(min_length=1, max_length=MAX_NAME_BYTES)]
    incarnation: _Number
    cluster: _Name
    fingerprint: _Name
    versions: tuple[_Number, _Number]
    window: _Number
    nonce: Annotated[bytes, msgspec.Meta(min_length=NONCE, max_length=NONCE)]
    bulk_frame: _Number = 0
    """The largest bulk frame that the node accepts, or 0 if not stated."""


class _Proof(msgspec.Struct, frozen=True, tag="proof", tag_field="is"):
    mac: Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)]


_decode = msgspec.msgpack.Decoder(_Hello | _Proof).decode
_encode = msgspec.msgpack.encode


def refusal_error(address: str, code: str) -> HandshakeFailed:
    """Return the error for a peer that rejected the handshake with `code`."""
    problem = f"the peer rejected the handshake ({code or 'no reason given'})"
    return HandshakeFailed(address, problem, code if code in REFUSALS else "failed", told=True)


@final
class Handshake:
    """One side of the handshake. `admit` receives the authenticated peer and may raise `HandshakeFailed`."""

    __slots__ = ("_address", "_admit", "_dials", "_hello", "_me", "_names", "_theirs", "peer")

    def __init__(
        self,
        me: Identity,
        window: int,
        *,
        dials: bool,
        bulk_frame: int = 0,
        address: str = "",
        names: tuple[str, ...] | None = None,
        admit: Callable[[Peer], None] | None = None,
    ) -> None:
        self._me = me
        self._dials = dials
        self._address = address
        self._names = names
        self._admit = admit
        nonce = secrets.token_bytes(NONCE)
        hello = _Hello(
            me.node,
            me.incarnation,
            me.cluster,
            me.fingerprint,
            versions=me.versions,
            window=window,
            nonce=nonce,
            bulk_frame=bulk_frame,
        )
        self._hello = _encode(hello)
        self._theirs: tuple[_Hello, bytes] | None = None
        self.peer: Peer | None = None
        """The authenticated peer, or None until the handshake completes."""

    @property
    def claimed(self) -> str | None:
        """The name that the peer presented, possibly not yet authenticated."""
        return None if self._theirs is None else self._theirs[0].node

    @property
    def peer_limit(self) -> int:
        """The largest bulk frame that the peer accepts, in bytes, or 0 if it has not said."""
        return 0 if self._theirs is None else self._theirs[0].bulk_frame

    def begin(self) -> bytes:
        """Return the dialer's first message."""
        return self._hello

    def receive(self, message: bytes) -> bytes:
        """Process a message and return the response, possibly empty.

        Raises `HandshakeFailed`, whose code the caller sends to the peer.
        """
        try:
            said = _decode(message)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as exc:
            raise HandshakeFailed(self._address, "invalid handshake message", "garbled") from exc
        match said:
            case _Hello() if self._theirs is None:
                self._theirs = said, message
                self._check(said)
                return self._prove() if self._dials else self._hello
            case _Proof() if self._theirs is not None:
                return self._verify(said, self._theirs[0])
            case _:
                raise HandshakeFailed(self._address, "handshake message out of order", "garbled")

    def _check(self, hello: _Hello) -> None:
        me, address = self._me, self._address
        if not hello.node.isprintable():
            raise HandshakeFailed(address, f"invalid node name {hello.node!r}", "garbled")
        (least, most), (oldest, newest) = me.versions, hello.versions
        if max(least, oldest) > min(most, newest):
            problem = (
                f"the peer supports protocol versions {oldest} to {newest}, but this node supports {least} to {most}"
            )
            raise HandshakeFailed(address, problem, "version")
        if hello.cluster != me.cluster:
            raise HandshakeFailed(
                address, f"the peer is in cluster {hello.cluster!r}, expected {me.cluster!r}", "cluster"
            )
        if hello.fingerprint != me.fingerprint:
            raise HandshakeFailed(
                address, f"the peer's fingerprint is {hello.fingerprint!r}, expected {me.fingerprint!r}", "fingerprint"
            )
        if hello.node == me.node:
            raise HandshakeFailed(address, f"both nodes are named {hello.node!r}", "own")
        names = self._names
        if names is not None and hello.node.lower() not in (name.lower() for name in names):
            whose = ", ".join(names[:5]) or "no name"
            raise HandshakeFailed(
                address, f"the peer is named {hello.node!r}, but its certificate is for {whose}", "certificate"
            )

    def _verify(self, proof: _Proof, hello: _Hello) -> bytes:
        if not hmac.compare_digest(proof.mac, self._mac(not self._dials)):
            raise HandshakeFailed(self._address, "token authentication failed", "token")
        version = min(self._me.versions[1], hello.versions[1])
        peer = Peer(hello.node, hello.incarnation, version, hello.window, self._dials, self._address)
        if self._admit is not None:
            self._admit(peer)
        self.peer = peer
        return b"" if self._dials else self._prove()

    def _prove(self) -> bytes:
        return _encode(_Proof(self._mac(self._dials)))

    def _mac(self, dials: bool) -> bytes:
        assert self._theirs is not None
        hellos = (self._hello, self._theirs[1]) if self._dials else (self._theirs[1], self._hello)
        role = b"dialer" if dials else b"acceptor"
        text = b"".join((b"tenure link ", role, *(hashlib.sha256(hello).digest() for hello in hellos)))
        return hmac.digest(self._me.token, text, "sha256")
