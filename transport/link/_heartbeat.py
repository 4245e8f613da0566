"""Whether the peer lives, and how far away it is. Plain: the time is told."""

from __future__ import annotations

import struct
from typing import Final, final

from ..wire import BundleRefused

PAUSE_THRESHOLD: Final = 1.0
"""Seconds by which a look may be late before this process is held to have been paused."""

_BEAT: Final = struct.Struct("<QQI")
_MICRO: Final = 1_000_000


@final
class FailureDetector:
    """Counts the silence of a peer, while this process is awake.

    Whoever was paused has heard nothing, and must not blame others: the time before a look that comes too late does not
    count. What had arrived meanwhile is read before the next look.
    """

    __slots__ = ("_checked", "_dead", "_due", "_heard", "_silence", "_step", "_suspect")

    def __init__(self, now: float, *, step: float, suspect: float, dead: float) -> None:
        self._step = step
        self._suspect = suspect
        self._dead = dead
        self._silence = 0.0
        self._checked = now
        self._heard = now
        self._due = now + step

    def heard(self, now: float) -> None:
        """Any byte came."""
        self._heard = now
        self._silence = 0.0

    def poll(self, now: float) -> float:
        """Count the time since the last look. Seconds until the next one."""
        if now <= self._due + PAUSE_THRESHOLD:
            self._silence += now - max(self._checked, self._heard)
        self._checked = now
        wait = min(self._step, max(0.0, self._dead - self._silence))
        self._due = now + wait
        return wait

    @property
    def silence(self) -> float:
        """Seconds of silence at the last look."""
        return self._silence

    @property
    def suspect(self) -> bool:
        return self._silence >= self._suspect

    @property
    def dead(self) -> bool:
        return self._silence >= self._dead


@final
class RoundTrip:
    """Makes heartbeats and measures by them. Each says when it left, and returns the time in the peer's last one."""

    __slots__ = ("_received", "_theirs", "seconds")

    def __init__(self) -> None:
        self.seconds: float | None = None
        """Smoothed over about eight beats. None until there was an answer."""
        self._theirs = 0
        self._received = 0.0

    def beat(self, now: float) -> bytes:
        """A heartbeat that leaves now."""
        held = min(int((now - self._received) * _MICRO), 2**32 - 1) if self._theirs else 0
        return _BEAT.pack(self._stamp(now), self._theirs, held)

    def received(self, content: bytes, now: float) -> None:
        """A heartbeat came. Raises `BundleRefused` for one that is none; an answer that cannot be is not counted."""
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
