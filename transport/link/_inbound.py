"""Split received bundles into frames and reassemble bulk frames, without I/O."""

from collections.abc import Callable
from typing import Final, final

from transport._framing._bundle import BEAT, CREDIT, LAST, PIECE, item, read_bundle
from transport._framing._errors import BundleRefused

from ._heartbeat import RoundTrip
from ._outbox import Lane

_CONTROL: Final = Lane.CONTROL  # Enum member lookup is too slow for the hot path.


@final
class ReceiveWindow:
    """The receive window for bulk frames.

    Credit for held bytes is withheld until they are released, so a slow consumer applies backpressure to bulk frames
    without blocking control frames.
    """

    __slots__ = ("_held", "_received", "_size")

    def __init__(self, size: int) -> None:
        self._size = size
        self._received = 0
        """Bytes received for which no credit has been returned."""
        self._held = 0

    def record(self, size: int) -> bool:
        """Record received bytes. Return False if the peer exceeded its credit."""
        self._received += size
        return self._received <= self._size

    def hold(self, size: int) -> None:
        self._held += size

    def let_go(self, size: int) -> None:
        self._held = max(0, self._held - size)

    @property
    def due(self) -> int:
        """The credit to return, or 0 until it reaches half of the window that is not held."""
        free = self._received - self._held
        return free if free > 0 and free >= (self._size - self._held) // 2 else 0

    def grant(self) -> int:
        """Return the credit that is due, and mark it as granted."""
        due = self.due
        self._received -= due
        return due


@final
class Inbound:
    """The receiving side of a link. It delivers frames and tracks the heartbeats and credit owed to the peer."""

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
        """The chunks of the incomplete bulk frame."""
        self._size = 0
        self.window = ReceiveWindow(window)
        self.trip = RoundTrip()
        self.beat_due = False
        self.left = 0.0
        """The estimated send time of the current bundle, on the local clock."""
        self.frames = 0
        """The number of frames received."""
        self.messages = 0

    def take(self, message: bytes, now: float) -> int:
        """Deliver a bundle's frames, and return the credit that it grants in bytes. Raises `BundleRefused`."""
        frames, others = read_bundle(message)
        self.messages += 1
        trip = self.trip.seconds
        self.left = now if trip is None else now - trip / 2
        receive = self._receive
        for frame in frames:
            receive(frame, _CONTROL)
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
        """Return the heartbeat and credit records for the next outgoing bundle."""
        said = b""
        if self.beat_due:
            self.beat_due = False
            said = item(BEAT, self.trip.beat(now))
        credit = self.window.grant()
        return said + item(CREDIT, credit.to_bytes(4, "little")) if credit else said

    def _piece(self, content: bytes, *, last: bool) -> None:
        self._parts.append(content)
        self._size += len(content)
        if not self.window.record(len(content)):
            raise BundleRefused("bulk data exceeds the granted credit")
        if self._size > self._max_bytes:
            raise BundleRefused(f"bulk frame exceeds {self._max_bytes} bytes")
        if last:
            frame = b"".join(self._parts)
            self._parts.clear()
            self._size = 0
            self.frames += 1
            self._receive(frame, Lane.BULK)
