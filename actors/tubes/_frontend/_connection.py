"""Client connections: a fast path for raw sockets, and an adapter for any Trio stream."""

from __future__ import annotations

import select
import socket
import sys
import time
from collections import deque
from contextlib import suppress
from typing import TYPE_CHECKING, Final, Protocol, final

import trio
from trio.lowlevel import notify_closing, wait_readable, wait_writable

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from actors.tubes._datadir._fence import Fence

READ_SIZE: Final = 64 * 1024
MAX_READ_SIZE: Final = 1024 * 1024

MAX_ESTIMATED_WAIT: Final = 1.0
"""The most seconds credited to a first command whose arrival time is estimated from the connection time."""

LAST_RECEIVED: Final = slice(52, 56)
"""The position of `tcpi_last_data_recv` in Linux's `struct tcp_info`."""


class ClientConnection(Protocol):
    """A byte stream to a client.

    On a broken connection, async methods raise OSError, `trio.BrokenResourceError` or `trio.ClosedResourceError`.
    """

    @property
    def peer(self) -> str:
        """The client's address, for logs."""
        ...

    @property
    def has_hung_up(self) -> bool:
        """Whether the client has closed its sending side, even if unread data remains."""
        ...

    @property
    def pump(self) -> Callable[[], Awaitable[None]] | None:
        """A background task that must run while the connection is in use, or None."""
        ...

    def watch(self, on_hangup: Callable[[], None]) -> None:
        """Register a callback for when the client closes its sending side."""
        ...

    def waited(self) -> float:
        """Return the seconds that the client's first bytes waited for the server to start, or 0."""
        ...

    async def receive(self, wanted: int) -> bytes:
        """Return the next bytes, or empty bytes at EOF. `wanted` is a size hint, 0 if unknown."""
        ...

    async def send(self, data: bytes) -> None:
        """Send all of `data`. May skip the checkpoint if the write does not block."""
        ...

    async def close(self) -> None:
        """Close the connection, even if cancelled."""
        ...


def wrap_socket(connection: socket.socket, hangups: HangupMonitor | None, arrived_at: float | None) -> ClientConnection:
    """Configure an accepted socket. Raises OSError if the client has already reset it.

    Without `hangups` (no epoll, as on macOS), disconnects are detected by reading ahead.
    """
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    peer = f"fd {connection.fileno()}"
    if connection.family != socket.AF_UNIX:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with suppress(OSError):  # commands that arrived before a reset can still be read
            peer = "{}:{}".format(*connection.getpeername())
    if hangups is None:
        return StreamConnection(trio.SocketStream(trio.socket.from_stdlib_socket(connection)), peer)
    return SocketConnection(connection, hangups, arrived_at, peer)


def _has_data(connection: socket.socket) -> bool:
    try:
        return bool(connection.recv(1, socket.MSG_PEEK))
    except BlockingIOError:
        return False


@final
class SocketConnection:
    """A raw socket connection, with one system call per read or write and one checkpoint per read."""

    __slots__ = ("_arrived_at", "_hangups", "_is_watched", "_socket", "has_hung_up", "peer", "pump")

    def __init__(
        self, connection: socket.socket, hangups: HangupMonitor, arrived_at: float | None = None, peer: str = ""
    ) -> None:
        connection.setblocking(False)
        self.peer: str = peer
        self._socket = connection
        self._hangups = hangups
        self._arrived_at = arrived_at if arrived_at is not None and _has_data(connection) else None
        self._is_watched = False
        self.has_hung_up: bool = False
        self.pump: None = None

    def watch(self, on_hangup: Callable[[], None]) -> None:
        """See `ClientConnection.watch`."""
        if self._is_watched:
            return
        self._is_watched = True

        def hung_up() -> None:
            self.has_hung_up = True
            on_hangup()

        self._hangups.watch(self._socket.fileno(), hung_up)

    def waited(self) -> float:
        """See `ClientConnection.waited`. For TCP, Linux reports the time in milliseconds."""
        if self._arrived_at is None:
            return 0.0
        if self._socket.family == socket.AF_UNIX or not hasattr(socket, "TCP_INFO"):
            return min(time.monotonic() - self._arrived_at, MAX_ESTIMATED_WAIT)
        known = self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, LAST_RECEIVED.stop)
        return int.from_bytes(known[LAST_RECEIVED], sys.byteorder) / 1000

    async def receive(self, wanted: int) -> bytes:
        """See `ClientConnection.receive`."""
        connection = self._socket
        while True:
            await wait_readable(connection)
            try:
                return connection.recv(min(max(READ_SIZE, wanted), MAX_READ_SIZE))
            except (BlockingIOError, InterruptedError):
                pass

    async def send(self, data: bytes) -> None:
        """See `ClientConnection.send`."""
        connection = self._socket
        try:
            sent = connection.send(data)
        except (BlockingIOError, InterruptedError):
            sent = 0
        if sent == len(data):
            return
        rest = memoryview(data)[sent:]
        while rest:
            await wait_writable(connection)
            try:
                rest = rest[connection.send(rest) :]
            except (BlockingIOError, InterruptedError):
                pass

    async def close(self) -> None:
        """See `ClientConnection.close`. No checkpoint."""
        if self._socket.fileno() < 0:
            return
        if self._is_watched:
            self._hangups.forget(self._socket.fileno())
        notify_closing(self._socket)
        self._socket.close()


@final
class HangupMonitor:
    """An epoll watcher that detects disconnects even when unread data is pending, which Trio's I/O waits cannot."""

    __slots__ = ("_epoll", "_watched")

    def __init__(self) -> None:
        self._epoll = select.epoll()
        self._watched: dict[int, Callable[[], None]] = {}

    def watch(self, descriptor: int, on_hangup: Callable[[], None]) -> None:
        """Register a one-shot callback for when the peer closes its sending side."""
        self._watched[descriptor] = on_hangup
        if not self._epoll.closed:
            self._epoll.register(descriptor, select.EPOLLRDHUP | select.EPOLLONESHOT)

    def forget(self, descriptor: int) -> None:
        """Stop watching a socket. Call this before closing it."""
        del self._watched[descriptor]
        if not self._epoll.closed:
            self._epoll.unregister(descriptor)

    async def run(self) -> None:
        """Dispatch hangup events until cancelled."""
        try:
            while True:
                await wait_readable(self._epoll.fileno())
                for descriptor, _ in self._epoll.poll(0):
                    self._watched[descriptor]()
        finally:
            notify_closing(self._epoll.fileno())
            self._epoll.close()


@final
class StreamConnection:
    """A connection over any Trio stream. It reads up to two chunks ahead to detect a disconnect."""

    __slots__ = ("_chunks", "_data_ready", "_on_hangup", "_space_ready", "_stream", "has_hung_up", "peer")

    def __init__(self, stream: trio.abc.Stream, peer: str = "(stream)") -> None:
        self.peer: str = peer
        self._stream = stream
        self._chunks: deque[bytes] = deque()
        self._data_ready = trio.Event()
        self._space_ready = trio.Event()
        self._on_hangup: Callable[[], None] | None = None
        self.has_hung_up: bool = False

    async def pump(self) -> None:
        """Read ahead until EOF."""
        try:
            while data := bytes(await self._stream.receive_some(READ_SIZE)):
                self._chunks.append(data)
                self._data_ready.set()
                if len(self._chunks) > 1:
                    self._space_ready = trio.Event()
                    await self._space_ready.wait()
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            pass
        self.has_hung_up = True
        self._data_ready.set()
        if self._on_hangup is not None:
            self._on_hangup()

    def watch(self, on_hangup: Callable[[], None]) -> None:
        """See `ClientConnection.watch`."""
        self._on_hangup = on_hangup

    def waited(self) -> float:
        """See `ClientConnection.waited`."""
        return 0.0

    async def receive(self, wanted: int) -> bytes:
        """See `ClientConnection.receive`."""
        while not self._chunks:
            if self.has_hung_up:
                return b""
            self._data_ready = trio.Event()
            await self._data_ready.wait()
        self._space_ready.set()
        return self._chunks.popleft()

    async def send(self, data: bytes) -> None:
        """See `ClientConnection.send`."""
        await self._stream.send_all(data)

    async def close(self) -> None:
        """See `ClientConnection.close`."""
        await trio.aclose_forcefully(self._stream)


@final
class FencedConnection:
    """A connection wrapper that stops sending once the fence is closed, because another server may own the jobs."""

    __slots__ = ("_fence", "_wire", "peer")

    def __init__(self, wire: ClientConnection, fence: Fence) -> None:
        self.peer: str = wire.peer
        self._wire = wire
        self._fence = fence

    @property
    def has_hung_up(self) -> bool:
        """See `ClientConnection.has_hung_up`."""
        return self._wire.has_hung_up

    @property
    def pump(self) -> Callable[[], Awaitable[None]] | None:
        """See `ClientConnection.pump`."""
        return self._wire.pump

    def watch(self, on_hangup: Callable[[], None]) -> None:
        """See `ClientConnection.watch`."""
        self._wire.watch(on_hangup)

    def waited(self) -> float:
        """See `ClientConnection.waited`."""
        return self._wire.waited()

    async def receive(self, wanted: int) -> bytes:
        """See `ClientConnection.receive`."""
        return await self._wire.receive(wanted)

    async def send(self, data: bytes) -> None:
        """See `ClientConnection.send`."""
        if not self._fence.is_open():
            raise trio.ClosedResourceError("The claim on the data directory was lost")
        await self._wire.send(data)

    async def close(self) -> None:
        """See `ClientConnection.close`."""
        await self._wire.close()
