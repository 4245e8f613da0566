"""Sans-I/O failure detection and round-trip time measurement."""

import struct
from typing import Final, final

from transport._framing._errors import BundleRefused

PAUSE_THRESHOLD: Final = 1.0
"""Seconds by which a poll may be late before this process is assumed to have been paused."""

_BEAT: Final = struct.Struct("<QQI")
_MICRO: Final = 1_000_000


@final
class FailureDetector:
    """A timeout on a peer's silence that excludes pauses of the local process.

    The interval before a late poll is not counted, because a paused process could not have received anything. Buffered
    input is read before the next poll.
    """

    __slots__ = ("_checked", "_dead", "_due", "_heard", "_step", "silence")

    def __init__(self, now: float, *, step: float, dead: float) -> None:
        self._step = step
        self._dead = dead
        self.silence = 0.0
        """Seconds of silence as of the last poll."""
        self._checked = now
        self._heard = now
        self._due = now + step

    def heard(self, now: float) -> None:
        """Record that data arrived."""
        self._heard = now
        self.silence = 0.0

    def poll(self, now: float) -> float:
        """Account for the time since the last poll, and return the seconds until the next."""
        if now <= self._due + PAUSE_THRESHOLD:
            self.silence += now - max(self._checked, self._heard)
        self._checked = now
        wait = min(self._step, max(0.0, self._dead - self.silence))
        self._due = now + wait
        return wait

    @property
    def dead(self) -> bool:
        # Rounding can leave a remainder too small to advance a virtual clock, which would be polled forever.
        return self.silence >= self._dead - 1e-9


@final
class RoundTrip:
    """A round-trip time estimator. Each heartbeat carries its send time and echoes the peer's latest one."""

    __slots__ = ("_received", "_theirs", "seconds")

    def __init__(self) -> None:
        self.seconds: float | None = None
        """A moving average over about eight heartbeats, or None before the first echo."""
        self._theirs = 0
        self._received = 0.0

    def beat(self, now: float) -> bytes:
        """Encode a heartbeat."""
        held = min(int((now - self._received) * _MICRO), 2**32 - 1) if self._theirs else 0
        return _BEAT.pack(self._stamp(now), self._theirs, held)

    def received(self, content: bytes, now: float) -> None:
        """Process a heartbeat, ignoring an implausible sample. Raises `BundleRefused` if it is truncated."""
        if len(content) < _BEAT.size:
            raise BundleRefused("truncated heartbeat")
        self._theirs, returned, held = _BEAT.unpack_from(content)
        self._received = now
        took = (self._stamp(now) - returned - held) / _MICRO
        if returned and 0 <= took <= 60:
            self.seconds = took if self.seconds is None else self.seconds + (took - self.seconds) / 8

    @staticmethod
    def _stamp(now: float) -> int:
        return int(now * _MICRO) % 2**64 or 1
