"""The state of a link: handshaking, up or closing."""

from typing import Final, final

import trio

from ._errors import HandshakeFailed, LinkLost, Why

REFUSED: Final = 4000
"""The WebSocket close code for a rejected connection. The close reason is a `HandshakeFailed.code`."""


@final
class LinkState:
    """The handshake result and close reason of a link. The first reason recorded wins."""

    __slots__ = ("_address", "closing", "code", "detail", "failure", "handshake_done", "is_up", "reason", "why")

    def __init__(self, address: str) -> None:
        self._address = address
        self.is_up = False
        """Whether the handshake succeeded. It stays true after the link closes."""
        self.handshake_done = trio.Event()
        """Set when the handshake succeeds or fails."""
        self.closing = trio.Event()
        self.failure: HandshakeFailed | None = None
        self.why: Why | None = None
        self.detail = ""
        self.code = 1000
        self.reason = ""
        """The reason sent with `code` in the close frame."""

    def mark_up(self) -> None:
        """Record a successful handshake."""
        self.is_up = True
        self.handshake_done.set()

    def refuse(self, error: HandshakeFailed) -> None:
        """Record a failed handshake."""
        if not self.closing.is_set():
            self.failure = error
            self.code, self.reason = REFUSED, error.code
            self.handshake_done.set()
            self.closing.set()

    def end(self, why: Why, detail: str = "", *, code: int = 1000) -> None:
        """Start closing the link, or fail the handshake if it is incomplete."""
        if self.closing.is_set():
            return
        if not self.is_up:
            kind = "garbled" if why is Why.VIOLATION else "connect"
            self.refuse(HandshakeFailed(self._address, detail or why.value, kind))
            return
        self.why, self.detail = why, detail
        if why is Why.REPLACED:
            self.code, self.reason = REFUSED, "linked"
        else:
            self.code, self.reason = code, detail.encode()[:100].decode(errors="ignore")
        self.closing.set()

    def lost(self, peer: str) -> LinkLost | None:
        """Return the error for users of a closed link, or None if it is still open."""
        if self.why is not None:
            return LinkLost(peer, self.why, self.detail)
        return None if self.failure is None else LinkLost(peer, Why.BROKEN, str(self.failure))
