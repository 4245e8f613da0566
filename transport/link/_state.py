"""How a link ends, or why it never came up: the first reason counts."""

from __future__ import annotations

from typing import Final, final

import trio

from ._errors import AlreadyLinked, ConnectFailed, HandshakeFailed, LinkLost, PeerGarbled, Why

REFUSED: Final = 4000
"""The websocket's code for a connection that is not wanted; its reason is the code of an error."""


@final
class LinkState:
    """What is known about the end of one link."""

    __slots__ = ("_address", "closing", "code", "detail", "failure", "handshake_done", "is_up", "reason", "why")

    def __init__(self, address: str) -> None:
        self._address = address
        self.is_up = False
        """Whether the handshake was over before the end."""
        self.handshake_done = trio.Event()
        """The handshake is over, well or badly."""
        self.closing = trio.Event()
        self.failure: HandshakeFailed | None = None
        self.why: Why | None = None
        self.detail = ""
        self.code = 1000
        self.reason = ""
        """With the code, what the peer is told."""

    def mark_up(self) -> None:
        """The handshake is over: the link is up."""
        self.is_up = True
        self.handshake_done.set()

    def refuse(self, error: HandshakeFailed) -> None:
        """The connection never becomes a link."""
        if not self.closing.is_set():
            self.failure = error
            self.code, self.reason = REFUSED, error.code
            self.handshake_done.set()
            self.closing.set()

    def end(self, why: Why, detail: str = "", *, code: int = 1000) -> None:
        """The link ends; if it is not up, this is why it never will be."""
        if self.closing.is_set():
            return
        if not self.is_up:
            kind = PeerGarbled if why is Why.VIOLATION else ConnectFailed
            self.refuse(kind(self._address, detail or why.value))
            return
        self.why, self.detail = why, detail
        if why is Why.REPLACED:
            self.code, self.reason = REFUSED, AlreadyLinked.code
        else:
            self.code, self.reason = code, detail.encode()[:100].decode(errors="ignore")
        self.closing.set()

    def lost(self, peer: str) -> LinkLost | None:
        """What who uses the link is told; None while it has not ended."""
        if self.why is not None:
            return LinkLost(peer, self.why, self.detail)
        return None if self.failure is None else LinkLost(peer, Why.BROKEN, str(self.failure))
