"""The connection to a client: a socket, read and written without a detour, or any stream."""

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
LARGEST_READ: Final = 1024 * 1024

MAX_ESTIMATED_WAIT: Final = 1.0
"""The most seconds credited to a first command whose arrival time is estimated from the connection time."""

LAST_RECEIVED: Final = slice(52, 56)
"""Where the kernel's `struct tcp_info` has the time since data came."""


class ClientConnection(Protocol):
    """Bytes from and to a client. Everything that awaits raises OSError, `trio.BrokenResourceError` or
    `trio.ClosedResourceError` when the connection is broken."""

    @property
    def peer(self) -> str:
        """The client's address, for logs."""
        ...

    @property
    def has_hung_up(self) -> bool:
        """Whether the client has ended its side, also if something of it has not been read yet."""
        ...

    @property
    def pump(self) -> Callable[[], Awaitable[None]] | None:
        """What must run beside, as long as the connection is in use; None for nothing."""
        ...

    def watch(self, tell: Callable[[], None]) -> None:
        """Call `tell` when the client has ended its side, or soon if it has."""
        ...

    def waited(self) -> float:
        """Seconds that its first bytes have been there, of a client that came before the server was ready; else 0."""
        ...

    async def receive(self, wanted: int) -> bytes:
        """The next bytes, none at the end. `wanted` is how many are to come at least, if that is known. A
        checkpoint."""
        ...

    async def send(self, data: bytes) -> None:
        """Send all of it. No checkpoint if it goes at once."""
        ...

    async def close(self) -> None:
        """End the connection. It ends also if this is cancelled."""
        ...


def wrap_socket(connection: socket.socket, hangups: HangupMonitor | None, came_at: float | None) -> ClientConnection:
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
        return StreamWire(trio.SocketStream(trio.socket.from_stdlib_socket(connection)), peer)
    return SocketWire(connection, hangups, came_at, peer)


def _has_data(connection: socket.socket) -> bool:
    try:
        return bool(connection.recv(1, socket.MSG_PEEK))
    except BlockingIOError:
        return False


@final
class SocketWire:
    """A socket. One call into the system for each read and write, and one trip through the scheduler for each read."""

    __slots__ = ("_came_at", "_hangups", "_is_watched", "_socket", "has_hung_up", "peer", "pump")

    def __init__(
        self, connection: socket.socket, hangups: HangupMonitor, came_at: float | None = None, peer: str = ""
    ) -> None:
        connection.setblocking(False)
        self.peer: str = peer
        self._socket = connection
        self._hangups = hangups
        self._came_at = came_at if came_at is not None and _has_data(connection) else None
        self._is_watched = False
        self.has_hung_up: bool = False
        self.pump: None = None

    def watch(self, tell: Callable[[], None]) -> None:
        """See `ClientConnection.watch`."""
        if self._is_watched:
            return
        self._is_watched = True

        def hung_up() -> None:
            self.has_hung_up = True
            tell()

        self._hangups.watch(self._socket.fileno(), hung_up)

    def waited(self) -> float:
        """See `ClientConnection.waited`. Linux knows it of TCP: `tcpi_last_data_recv`, in milliseconds."""
        if self._came_at is None:
            return 0.0
        if self._socket.family == socket.AF_UNIX or not hasattr(socket, "TCP_INFO"):
            return min(time.monotonic() - self._came_at, MAX_ESTIMATED_WAIT)
        known = self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, LAST_RECEIVED.stop)
        return int.from_bytes(known[LAST_RECEIVED], sys.byteorder) / 1000

    async def receive(self, wanted: int) -> bytes:
        """See `ClientConnection.receive`."""
        connection = self._socket
        while True:
            await wait_readable(connection)
            try:
                return connection.recv(min(max(READ_SIZE, wanted), LARGEST_READ))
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
    """Hears when clients end their side, also while bytes of them wait unread, which Trio's own wait cannot tell."""

    __slots__ = ("_epoll", "_watched")

    def __init__(self) -> None:
        self._epoll = select.epoll()
        self._watched: dict[int, Callable[[], None]] = {}

    def watch(self, descriptor: int, tell: Callable[[], None]) -> None:
        """Call `tell` once when the other side of this socket has ended."""
        self._watched[descriptor] = tell
        if not self._epoll.closed:
            self._epoll.register(descriptor, select.EPOLLRDHUP | select.EPOLLONESHOT)

    def forget(self, descriptor: int) -> None:
        """The socket is about to be closed."""
        del self._watched[descriptor]
        if not self._epoll.closed:
            self._epoll.unregister(descriptor)

    async def run(self) -> None:
        """Listen, until it is cancelled."""
        try:
            while True:
                await wait_readable(self._epoll.fileno())
                for descriptor, _ in self._epoll.poll(0):
                    self._watched[descriptor]()
        finally:
            notify_closing(self._epoll.fileno())
            self._epoll.close()


@final
class StreamWire:
    """Any stream of Trio's. It reads ahead, a little, so as to hear when the client ends its side."""

    __slots__ = ("_chunks", "_news", "_room", "_stream", "_tell", "has_hung_up", "peer")

    def __init__(self, stream: trio.abc.Stream, peer: str = "(stream)") -> None:
        self.peer: str = peer
        self._stream = stream
        self._chunks: deque[bytes] = deque()
        self._news = trio.Event()
        self._room = trio.Event()
        self._tell: Callable[[], None] | None = None
        self.has_hung_up: bool = False

    async def pump(self) -> None:
        """Read ahead."""
        try:
            while data := bytes(await self._stream.receive_some(READ_SIZE)):
                self._chunks.append(data)
                self._news.set()
                if len(self._chunks) > 1:
                    self._room = trio.Event()
                    await self._room.wait()
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            pass
        self.has_hung_up = True
        self._news.set()
        if self._tell is not None:
            self._tell()

    def watch(self, tell: Callable[[], None]) -> None:
        """See `ClientConnection.watch`."""
        self._tell = tell

    def waited(self) -> float:
        """See `ClientConnection.waited`."""
        return 0.0

    async def receive(self, wanted: int) -> bytes:
        """See `ClientConnection.receive`."""
        while not self._chunks:
            if self.has_hung_up:
                return b""
            self._news = trio.Event()
            await self._news.wait()
        self._room.set()
        return self._chunks.popleft()

    async def send(self, data: bytes) -> None:
        """See `ClientConnection.send`."""
        await self._stream.send_all(data)

    async def close(self) -> None:
        """See `ClientConnection.close`."""
        await trio.aclose_forcefully(self._stream)


@final
class FencedWire:
    """Another wire, on which nobody is told anything when the fence is closed: another server may have the jobs."""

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

    def watch(self, tell: Callable[[], None]) -> None:
        """See `ClientConnection.watch`."""
        self._wire.watch(tell)

    def waited(self) -> float:
        """See `ClientConnection.waited`."""
        return self._wire.waited()

    async def receive(self, wanted: int) -> bytes:
        """See `ClientConnection.receive`."""
        return await self._wire.receive(wanted)

    async def send(self, data: bytes) -> None:
        """See `ClientConnection.send`."""
        if not self._fence.is_open():
            raise trio.ClosedResourceError("the claim on the jobs is lost")
        await self._wire.send(data)

    async def close(self) -> None:
        """See `ClientConnection.close`."""
        await self._wire.close()
