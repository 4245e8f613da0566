"""Raw Trio TCP: messages prefixed with a length and a request id, one `send_all` each.

By default a single task pipelines all requests, which is the cheapest option. With `TENURE_BENCH_TASKS=1`, each request
in flight has its own task, as in the other scripts.
"""

import os
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib.metadata import version

import trio
from _link import main
from _trio_link import TrioLink, print_address, wait_for_eof

_HEADER = struct.Struct("<IQ")
"""Body length and request id."""
TASKS = bool(os.environ.get("TENURE_BENCH_TASKS"))


async def write(stream: trio.SocketStream, number: int, body: bytes) -> None:
    """Send one message."""
    await stream.send_all(_HEADER.pack(len(body), number) + body)


async def messages(stream: trio.SocketStream) -> AsyncIterator[tuple[int, bytes]]:
    """Yield (request id, body) until end of stream."""
    data = bytearray()
    while new := await stream.receive_some():
        data += new
        at = 0
        while len(data) - at >= _HEADER.size:
            size, number = _HEADER.unpack_from(data, at)
            end = at + _HEADER.size + size
            if end > len(data):
                break
            yield number, bytes(data[at + _HEADER.size : end])
            at = end
        del data[:at]


class TcpLink(TrioLink):
    """A link over a TCP stream."""

    def __init__(self, stream: trio.SocketStream) -> None:
        super().__init__()
        self._stream = stream

    async def read(self) -> None:
        """Receive and dispatch replies."""
        async for number, _ in messages(self._stream):
            self.answer(number)

    async def write(self, number: int, body: bytes) -> None:
        await write(self._stream, number, body)

    async def ask_all(self, body: bytes, each: int, askers: int) -> None:
        if TASKS:
            await super().ask_all(body, each, askers)
            return
        came, lot = 0, trio.lowlevel.ParkingLot()

        def answered() -> None:
            nonlocal came
            came += 1
            lot.unpark()

        for sent in range(each * askers):
            while sent - came == askers:
                await lot.park()
            await self.write(self.expect(answered), body)
        while came < each * askers:
            await lot.park()


@asynccontextmanager
async def connect(address: str) -> AsyncIterator[TcpLink]:
    """Connect to the server process."""
    async with await trio.open_tcp_stream("127.0.0.1", int(address)) as stream, trio.open_nursery() as nursery:
        link = TcpLink(stream)
        nursery.start_soon(link.read)
        yield link
        nursery.cancel_scope.cancel()


async def _answer(stream: trio.SocketStream) -> None:
    async for number, body in messages(stream):
        if number:
            await write(stream, number, body)


async def serve() -> None:
    """Echo requests."""
    async with trio.open_nursery() as nursery:
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, _answer, [listener])
        print_address(listener.socket.getsockname()[1])
        await wait_for_eof()
        nursery.cancel_scope.cancel()


if __name__ == "__main__":
    main(version("trio"), trio.run, serve, connect)
