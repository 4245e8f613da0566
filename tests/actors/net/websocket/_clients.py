"""A connection, and a client that sends and reads single frames without wsproto."""

import trio
import trio.testing

from actors import Call, method
from actors.net import WebSocketConnection
from tests.actors.net._clients import connect

CONTINUATION, TEXT, BINARY, CLOSE, PING, PONG = 0, 1, 2, 8, 9, 10

REQUEST = (
    b"GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n"
)
"""The key is the example of RFC 6455."""


class Echo(WebSocketConnection[Call["Echo"]]):
    """Answers each message after `seconds`. Adds itself to `instances`."""

    def __init__(self, instances=None, seconds=0):
        self.messages = []
        self.seconds = seconds
        if instances is not None:
            instances.append(self)

    async def received(self, message):
        if self.seconds:
            await trio.sleep(self.seconds)
        self.messages.append(message)
        await self.write(message)

    @method
    async def push(self, message: str) -> None:
        await self.write(message)


def request_with(*headers):
    return REQUEST[:-2] + "".join(f"{header}\r\n" for header in headers).encode("latin-1") + b"\r\n"


def frame(opcode, data=b"", *, is_final=True):
    size, mask = len(data), b"mask"
    if size < 126:
        length = bytes([0x80 | size])
    else:
        length = b"\xfe" + size.to_bytes(2) if size < 65536 else b"\xff" + size.to_bytes(8)
    masked = (int.from_bytes(data) ^ int.from_bytes((mask * size)[:size])).to_bytes(size)
    return bytes([is_final << 7 | opcode]) + length + mask + masked


def close(code, reason=b""):
    return CLOSE, code.to_bytes(2) + reason


class RawClient:
    def __init__(self, stream, response):
        self.stream = stream
        self.send = stream.send_all
        self.response, _, self.unread = bytes(response).partition(b"\r\n\r\n")
        self.status = int(response[9:12])

    async def read(self):
        """Return the opcode and data of the next frame, or None at the EOF."""
        if not (header := await self._take(2)):
            return None
        size = header[1] if header[1] < 126 else int.from_bytes(await self._take({126: 2, 127: 8}[header[1]]))
        return header[0] ^ 0x80, await self._take(size)

    async def read_all(self):
        frames = []
        while found := await self.read():
            frames.append(found)
        return frames

    async def _take(self, size):
        while len(self.unread) < size and (data := await self.stream.receive_some()):
            self.unread += data
        taken, self.unread = self.unread[:size], self.unread[size:]
        return taken


async def open_raw(server, request=REQUEST, connect=connect):
    await (stream := connect(server)).send_all(request)
    return RawClient(stream, await stream.receive_some())
