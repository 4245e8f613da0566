"""Text WebSockets for browsers, on the HTTP server's port.

The reading task answers a ping before it reads on, so a client that ignores the pongs cannot make them pile up.
"""

from collections import deque
from contextlib import suppress
from typing import Final, final

import trio
from trio.abc import Stream
from wsproto.events import Ping
from wsproto.frame_protocol import CloseReason

from transport._errors import SocketClosed
from transport._websocket._frames import PONG, TEXT, Close, Decoder, encode, encode_close

MAX_MESSAGE_LENGTH: Final = 65536
"""Maximum characters in a received message."""

_MAX_MESSAGE_BYTES: Final = 4 * MAX_MESSAGE_LENGTH  # the longest encoding of a character in UTF-8
_TOO_LONG: Final = f"a message exceeds {MAX_MESSAGE_LENGTH} characters"

CLOSE_TIMEOUT: Final = 1.0
MAX_DRAIN_BYTES: Final = 262144
"""Limits, in seconds and bytes, on waiting for the client's close frame."""

ABNORMAL: Final = 1006
"""The close code for a connection that ended without a close frame. It is never sent."""


@final
class HttpSocket:
    """A server-side WebSocket. One task may receive while another sends."""

    def __init__(self, stream: Stream, trailing: bytes, write_timeout: float) -> None:
        self._stream = stream
        self._timeout = write_timeout
        self._decoder = Decoder(_MAX_MESSAGE_BYTES, trio.current_time)
        self._events: deque[str | bytes | Ping | Close] = deque()
        self._has_client_closed = False
        self._writing = trio.Lock()
        self._end: SocketClosed | None = None
        self._decode(trailing)

    async def receive(self) -> str:
        """Return the next text message.

        Raises `SocketClosed` if the connection closes or the client violates the protocol; `close` reports the
        violation to the client. It answers pings meanwhile, which can take as long as `send`. Cancelling loses no data.
        """
        while self._end is None:
            if not self._events:
                await self._read()
            elif isinstance(event := self._events[0], str | bytes | Close):
                self._events.popleft()
                return self._text_of(event)
            else:
                if not self._has_client_closed:  # A ping needs no answer if the close frame has arrived behind it.
                    await self._write(encode(PONG, event.payload))
                self._events.popleft()  # Only now, because the wait for the other task's write can be cancelled.
        raise self._end

    async def _read(self) -> int:
        """Decode the next input, and return its size. Raises `SocketClosed` if there will be none."""
        try:
            data = await self._stream.receive_some(4096)
        except (trio.BrokenResourceError, trio.ClosedResourceError) as exc:
            raise self._ended(ABNORMAL, "the connection broke") from exc
        if not data:
            raise self._ended(ABNORMAL, "the client disconnected")
        self._decode(bytes(data))
        return len(data)

    def _decode(self, data: bytes) -> None:
        self._decoder.feed(data)
        for event in self._decoder.events():
            if event is not None:
                self._events.append(event)
            if isinstance(event, Close) and event.violation is None:
                self._has_client_closed = True

    def _text_of(self, event: str | bytes | Close) -> str:
        if isinstance(event, bytes):
            raise self._ended(CloseReason.UNSUPPORTED_DATA, "only text messages are supported")
        if isinstance(event, Close):
            is_too_long = event.violation is not None and event.code == CloseReason.MESSAGE_TOO_BIG
            raise self._ended(event.code, _TOO_LONG if is_too_long else event.violation or event.reason or "closed")
        if len(event) > MAX_MESSAGE_LENGTH:
            raise self._ended(CloseReason.MESSAGE_TOO_BIG, _TOO_LONG)
        return event

    async def send(self, text: str) -> None:
        """Send a text message.

        Raises `SocketClosed` if the connection is closed or the server's `write_timeout` expires. This is a checkpoint.
        Once started, the write is shielded from cancellation until that timeout.
        """
        if self._end is not None:
            raise self._end
        await self._write(encode(TEXT, text.encode()))

    async def close(self, code: int, reason: str) -> None:
        """Send a close frame if possible, and wait up to one second for the client's.

        An earlier close or protocol violation by the client overrides `code` and `reason`. The wait can be cancelled.
        """
        if self._end is not None:
            code, reason = self._end.code, self._end.reason
        if code == ABNORMAL:
            return
        with suppress(SocketClosed):  # The connection is broken.
            await self._write(encode_close(code, reason[:100]))
            with trio.move_on_after(CLOSE_TIMEOUT):
                await self._await_close_frame()

    async def _await_close_frame(self) -> None:
        """Read until the client's close frame. Closing with unread input could make the client lose ours."""
        left = MAX_DRAIN_BYTES
        while not self._has_client_closed and left > 0:
            self._events.clear()
            left -= await self._read()

    async def _write(self, frame: bytes) -> None:
        async with self._writing:
            if self._end is not None and self._end.code == ABNORMAL:  # The other task may have left a partial frame.
                raise self._end
            # Shielded because a partial frame would corrupt the rest of the stream.
            with trio.CancelScope(shield=True, deadline=trio.current_time() + self._timeout):
                try:
                    await self._stream.send_all(frame)
                except (trio.BrokenResourceError, trio.ClosedResourceError) as exc:
                    raise self._ended(ABNORMAL, "the connection broke") from exc
                return
            raise self._ended(ABNORMAL, "write timed out")

    def _ended(self, code: int, reason: str) -> SocketClosed:
        self._end = SocketClosed(int(code), reason)
        return self._end
