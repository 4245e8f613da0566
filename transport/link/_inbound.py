"""What comes by a link that is up. Plain: messages in, frames out."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from ..wire import BundleRefused, read_bundle
from ..wire._bundle import BEAT, CREDIT, LAST, PIECE, item
from ._flow_control import ReceiveWindow
from ._heartbeat import RoundTrip
from ._outbox import Lane

if TYPE_CHECKING:
    from collections.abc import Callable


@final
class Inbound:
    """Gives on the frames of each message, and keeps what the link must say about them: heartbeats and credits."""

    __slots__ = (
        "_max_bytes",
        "_parts",
        "_receive",
        "_size",
        "beat_due",
        "frames",
        "left",
        "messages",
        "trip",
        "window",
    )

    def __init__(self, receive: Callable[[bytes, Lane], object], *, window: int, largest: int) -> None:
        self._receive = receive
        self._max_bytes = largest
        self._parts: list[bytes] = []
        """Of the bulk frame that is coming."""
        self._size = 0
        self.window = ReceiveWindow(window)
        self.trip = RoundTrip()
        self.beat_due = False
        self.left = 0.0
        """When the message that is being given on was sent, by the clock here."""
        self.frames = 0
        """How many have come."""
        self.messages = 0

    def take(self, message: bytes, now: float) -> int:
        """Give on what is in a message. The bytes that the peer grants. Raises `BundleRefused`."""
        frames, others = read_bundle(message)
        self.messages += 1
        trip = self.trip.seconds
        self.left = now if trip is None else now - trip / 2
        receive, control = self._receive, Lane.CONTROL
        for frame in frames:
            receive(frame, control)
        self.frames += len(frames)
        granted = 0
        for kind, content in others:
            if kind in (PIECE, LAST):
                self._piece(content, last=kind == LAST)
            elif kind == BEAT:
                self.trip.received(content, now)
            elif kind == CREDIT and len(content) == 4:
                granted += int.from_bytes(content, "little")
            else:
                raise BundleRefused(f"unknown record type ({kind})")
        return granted

    def answer(self, now: float) -> bytes:
        """What the next bundle begins with."""
        said = b""
        if self.beat_due:
            self.beat_due = False
            said = item(BEAT, self.trip.beat(now))
        credit = self.window.grant()
        return said + item(CREDIT, credit.to_bytes(4, "little")) if credit else said

    def _piece(self, content: bytes, *, last: bool) -> None:
        self._size += len(content)
        if not self.window.record(len(content)):
            raise BundleRefused("bulk data exceeds the granted credit")
        if self._size > self._max_bytes:
            raise BundleRefused(f"bulk frame exceeds {self._max_bytes} bytes")
        self._parts.append(content)
        if last:
            frame = content if len(self._parts) == 1 else b"".join(self._parts)
            self._parts.clear()
            self._size = 0
            self.frames += 1
            self._receive(frame, Lane.BULK)
