"""A loopback TCP proxy that simulates lost replies, half-open connections and slow servers."""

import contextlib
import socket
import struct
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from functools import partial

import attrs
import trio

_CHUNK = 65536


@attrs.define(eq=False)
class Cut:
    """A scheduled disconnect; see `TcpProxy.cut_answer`. `done` reports that it happened."""

    after: int | None
    request: bytes
    done: trio.Event = attrs.field(factory=trio.Event)


@attrs.define(eq=False)
class _Link:
    client: trio.SocketStream
    server: trio.SocketStream
    scope: trio.CancelScope
    cut: Cut | None = None

    def sever(self, *, reset: bool) -> None:
        if reset:
            _reset(self.client)
        self.scope.cancel()


class TcpProxy:
    """A fault-injecting proxy for one server. Created by `open_proxy`.

    `delay` is the latency per chunk in each direction, and `drip` the time between response bytes, both in seconds and
    adjustable at any time. `accepted` counts connections.
    """

    def __init__(self, target: str) -> None:
        host, _, port = target.rpartition(":")
        self._target = (host, int(port))
        self._links: set[_Link] = set()
        self._cuts: list[Cut] = []
        self._passing = trio.Event()
        self._passing.set()
        self.delay = 0.0
        self.drip = 0.0
        self.rejecting = False
        self.accepted = 0
        self.port = 0

    @property
    def endpoint(self) -> str:
        """Host and port for clients."""
        return f"127.0.0.1:{self.port}"

    @property
    def open(self) -> int:
        """The number of open connections."""
        return len(self._links)

    def cut(self, *, reset: bool = True) -> int:
        """Close or reset all current connections and return their number."""
        links = list(self._links)
        for link in links:
            link.sever(reset=reset)
        return len(links)

    def retarget(self, target: str) -> None:
        """Forward new connections to another HOST:PORT."""
        host, _, port = target.rpartition(":")
        self._target = (host, int(port))

    def blackhole(self) -> None:
        """Keep accepting connections, but stop forwarding data."""
        if self._passing.is_set():
            self._passing = trio.Event()

    def reject(self) -> None:
        """Reset new connections immediately. Existing ones are unaffected."""
        self.rejecting = True

    def heal(self) -> None:
        """Resume normal forwarding, including buffered data. Scheduled disconnects remain."""
        self._passing.set()
        self.rejecting = False
        self.delay = self.drip = 0.0

    def cut_answer(self, after: int | None = 0, *, request: bytes = b"") -> Cut:
        """Schedule one connection reset after the given number of response bytes.

        With 0, the request takes effect but its reply is lost. None forwards the first chunk. `request` selects the
        first connection that sends those bytes; only later response data counts.
        """
        cut = Cut(after, request)
        self._cuts.append(cut)
        return cut

    async def serve(self, client: trio.SocketStream) -> None:
        """Relay one connection until it closes."""
        self.accepted += 1
        scope = trio.CancelScope()
        try:
            server = await trio.open_tcp_stream(*(target := self._target))
        except OSError:
            _reset(client)
            client.socket.close()
            return
        link = _Link(client, server, scope)
        if self.rejecting or target != self._target:  # It may have been retargeted and healed during the connect.
            link.sever(reset=True)
        self._links.add(link)
        try:
            with scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._up, link)
                    nursery.start_soon(self._down, link)
        finally:
            self._links.discard(link)
            client.socket.close()  # a cancelled `aclose` would skip closing the second socket
            server.socket.close()

    async def _up(self, link: _Link) -> None:
        try:
            while piece := await link.client.receive_some(_CHUNK):
                await self._hold()
                for cut in self._cuts:
                    if link.cut is None and cut.request and cut.request in piece:
                        link.cut = cut
                if link.cut is not None and link.cut in self._cuts:
                    self._cuts.remove(link.cut)
                await link.server.send_all(piece)
            await link.server.send_eof()
        except trio.BrokenResourceError, trio.ClosedResourceError:
            link.scope.cancel()

    async def _down(self, link: _Link) -> None:
        try:
            while piece := await link.server.receive_some(_CHUNK):
                await self._hold()
                if link.cut is None and self._cuts and not self._cuts[0].request:
                    link.cut = self._cuts.pop(0)
                if link.cut is not None and link.cut.after is not None:
                    piece = piece[: link.cut.after]
                    link.cut.after -= len(piece)
                await self._pass(link, bytes(piece))
                if link.cut is not None and not link.cut.after:
                    link.cut.done.set()
                    link.sever(reset=True)
                    return
            await link.client.send_eof()
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass
        # The server has closed: its response is complete, and further client data is discarded.
        link.scope.cancel()

    async def _pass(self, link: _Link, piece: bytes) -> None:
        step = 1 if self.drip else max(len(piece), 1)
        for start in range(0, len(piece), step):
            if start:
                await trio.sleep(self.drip)
            await link.client.send_all(piece[start : start + step])

    async def _hold(self) -> None:
        if self.delay:
            await trio.sleep(self.delay)
        while not self._passing.is_set():
            await self._passing.wait()


def _reset(stream: trio.SocketStream) -> None:
    """Make closing the socket send a TCP reset."""
    with contextlib.suppress(OSError):
        stream.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


@asynccontextmanager
async def open_proxy(target: str) -> AsyncGenerator[TcpProxy]:
    """Proxy `host:port` for the duration of the block, then reset all connections."""
    proxy = TcpProxy(target)
    async with trio.open_nursery() as nursery:
        listeners: list[trio.SocketListener] = await nursery.start(
            partial(trio.serve_tcp, proxy.serve, 0, host="127.0.0.1")
        )
        proxy.port = listeners[0].socket.getsockname()[1]
        try:
            yield proxy
        finally:
            nursery.cancel_scope.cancel()
