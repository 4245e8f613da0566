"""Limits on the WebSocket frames that carry no data, which a limit on the size of messages does not bound. Sans-I/O."""

from math import inf
from typing import Final, final

from wsproto.events import BytesMessage, Event, Ping, Pong, TextMessage

MAX_EMPTY_FRAGMENTS: Final = 1000
"""Maximum consecutive frames of one message that add nothing to it."""

MAX_PINGS: Final = 10_000
PING_PERIOD: Final = 10.0
"""Maximum pings and pongs in a period, and its seconds. A total would end a connection that is only long-lived."""


@final
class FrameLimits:
    """The counters of one client."""

    __slots__ = ("_empty_fragments", "_period_ends", "_pings")

    def __init__(self) -> None:
        self._empty_fragments = 0
        self._pings = 0
        self._period_ends = -inf

    def count(self, event: Event, now: float) -> str | None:
        """Count an event that is read at `now`. Return the reason to close the connection if it exceeds a limit."""
        if isinstance(event, (Ping, Pong)):
            if now >= self._period_ends:
                self._pings, self._period_ends = 0, now + PING_PERIOD
            self._pings += 1
            if self._pings > MAX_PINGS:
                return f"more than {MAX_PINGS} pings and pongs in {PING_PERIOD:g} seconds"
        elif isinstance(event, (TextMessage, BytesMessage)):
            if event.data or event.message_finished:
                self._empty_fragments = 0
            elif event.frame_finished:  # wsproto also yields an event for each read of an unfinished frame.
                self._empty_fragments += 1
            if self._empty_fragments > MAX_EMPTY_FRAGMENTS:
                return f"more than {MAX_EMPTY_FRAGMENTS} consecutive empty fragments"
        return None
