"""Client connections: raw sockets in a `Poller`, and an adapter for any Trio stream."""

import socket
import sys
import time
from contextlib import suppress
from typing import Final, Protocol, final

import trio
from trio.lowlevel import ParkingLot

lazy from actors.tubes._datadir._fence import Fence

from ._poller import BROKEN, HANGUP, READABLE, WRITABLE, Poller
lazy from ._session_task import SessionTask

READ_SIZE: Final = 64 * 1024
MAX_READ_SIZE: Final = 1024 * 1024

MAX_ESTIMATED_WAIT: Final = 1.0
"""The most seconds credited to a first command whose arrival time is estimated from the connection time."""

LAST_RECEIVED: Final = slice(52, 56)
"""The position of `tcpi_last_data_recv` in Linux's `struct tcp_info`."""

_DISCONNECTS: Final = (OSError, trio.BrokenResourceError, trio.ClosedResourceError)


class ClientConnection(Protocol):
    """A nonblocking byte stream to a client, which wakes its session. Methods raise `OSError` if it is broken."""

    peer: str
    """The client's address, for logs."""
    has_hung_up: bool
    """Whether the client has closed its sending side, even if unread data remains."""
    is_paused: bool
    """Whether the session must call `resume_reading` before it waits for input."""

    def waited(self) -> float:
        """Return the seconds that the client's first bytes waited for the server to start, or 0."""
        ...

    def resume_reading(self, wanted: int) -> bytes | None:
        """Return buffered input, empty at EOF, or None if the session must wait. `wanted` is a size hint, or 0."""
        ...

    def read_nowait(self) -> bytes | None:
        """Return input that has arrived but has not woken the session, empty at EOF, or None if there is none."""
        ...

    def send(self, data: bytes) -> bool:
        """Start sending `data`. Return False if the session must wait for the write to complete."""
        ...

    def close(self) -> None:
        """Close the connection, discarding an incomplete write."""
        ...


def _check_fence(fence: Fence | None) -> None:
    """Refuse to send once the fence is closed, because another server may own the jobs."""
    if fence is not None and not fence.is_open():
        raise ConnectionAbortedError("The claim on the data directory was lost")


def _peek(connection: socket.socket) -> bytes | None:
    """Return the next byte without consuming it, empty bytes at EOF, or None if nothing has arrived."""
    try:
        return connection.recv(1, socket.MSG_PEEK)
    except BlockingIOError:
        return None


@final
class SocketConnection:
    """An accepted socket. The constructor raises `OSError` if the client has already reset it.

    The socket stays registered for reading while its command is in flight, which saves two system calls per command.
    Only if more input arrives meanwhile is reading paused, which applies backpressure to the client.
    """

    __slots__ = (
        "_arrived_at", "_fence", "_poller", "_read_size", "_socket", "_task", "_unsent", "has_hung_up", "is_paused",
        "peer",
    )  # fmt: skip

    def __init__(
        self,
        connection: socket.socket,
        task: SessionTask,
        poller: Poller,
        fence: Fence | None,
        arrived_at: float | None,
    ) -> None:
        connection.setblocking(False)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        self.peer: str = f"fd {connection.fileno()}"
        if connection.family != socket.AF_UNIX:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with suppress(OSError):  # commands that arrived before a reset can still be read
                self.peer = "{}:{}".format(*connection.getpeername())
        self._socket = connection
        self._task = task
        self._poller = poller
        self._fence = fence
        self._arrived_at = arrived_at if arrived_at is not None and _peek(connection) else None
        self._read_size = READ_SIZE
        self._unsent: memoryview | None = None
        self.has_hung_up: bool = False
        self.is_paused: bool = True

    def waited(self) -> float:
        """See `ClientConnection.waited`. For TCP, Linux reports the time in milliseconds."""
        if self._arrived_at is None:
            return 0.0
        if self._socket.family == socket.AF_UNIX or not hasattr(socket, "TCP_INFO"):
            return min(time.monotonic() - self._arrived_at, MAX_ESTIMATED_WAIT)
        known = self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, LAST_RECEIVED.stop)
        return int.from_bytes(known[LAST_RECEIVED], sys.byteorder) / 1000

    def resume_reading(self, wanted: int) -> None:
        """See `ClientConnection.resume_reading`."""
        self._read_size = READ_SIZE if wanted <= READ_SIZE else min(wanted, MAX_READ_SIZE)
        if self.is_paused:
            self.is_paused = False
            self._update_events()

    def read_nowait(self) -> bytes | None:
        """See `ClientConnection.read_nowait`."""
        try:
            return self._socket.recv(self._read_size)
        except BlockingIOError:
            return None

    def send(self, data: bytes | memoryview) -> bool:
        """See `ClientConnection.send`."""
        if self._fence is not None:
            _check_fence(self._fence)
        try:
            sent = self._socket.send(data)
        except BlockingIOError:
            sent = 0
        if sent == len(data):
            return True
        self._unsent = memoryview(data)[sent:]
        self._update_events()
        return False

    def close(self) -> None:
        """See `ClientConnection.close`."""
        with suppress(OSError), self._socket:
            self._poller.watch(self._socket.fileno(), 0, self._on_ready)

    def _on_ready(self, events: int) -> None:
        task = self._task
        try:
            if task.waits_for == "input":
                task.schedule(self._socket.recv(self._read_size))
                self._read_size = READ_SIZE
            else:
                self._on_ready_while_busy(events)
        except BlockingIOError:
            pass
        except OSError:
            task.close()
        except Exception as error:
            task.close(error)

    def _on_ready_while_busy(self, events: int) -> None:
        if events != WRITABLE:
            self.is_paused = True
            if events & (HANGUP | BROKEN) or _peek(self._socket) == b"":
                self.has_hung_up = True
                self._task.wake("event")
        if self._unsent is not None and self.send(self._unsent):
            self._unsent = None
            self._task.wake("output")
        self._update_events()

    def _update_events(self) -> None:
        events = 0 if self._unsent is None else WRITABLE
        if not self.is_paused:
            events |= READABLE
        if not self.has_hung_up:
            events |= HANGUP
        self._poller.watch(self._socket.fileno(), events, self._on_ready)


@final
class StreamConnection:
    """A connection over any Trio stream. It reads up to two chunks ahead to detect a disconnect."""

    def __init__(self, stream: trio.abc.Stream, task: SessionTask, fence: Fence | None) -> None:
        self._stream = stream
        self._task = task
        self._fence = fence
        self._chunks: list[bytes] = []
        self._unsent = b""
        self._reader = ParkingLot()
        self._writer = ParkingLot()
        self._scope = trio.CancelScope()
        self.peer: str = "(stream)"
        self.has_hung_up: bool = False
        self.is_paused: bool = True

    async def run(self) -> None:
        """Transfer data until closed or cancelled, then close the stream. An error closes only this session."""
        try:
            try:
                with self._scope:
                    async with trio.open_nursery() as nursery:
                        nursery.start_soon(self._read)
                        await self._write()
            finally:
                self._task.close()
                await trio.aclose_forcefully(self._stream)
        except* _DISCONNECTS:
            pass
        except* Exception as errors:
            self._task.close(errors)

    async def _read(self) -> None:
        with suppress(*_DISCONNECTS):
            while data := bytes(await self._stream.receive_some(READ_SIZE)):
                if not self._task.wake("input", data):
                    self._chunks.append(data)
                if len(self._chunks) > 1:
                    await self._reader.park()
        self.has_hung_up = True
        self._task.wake("input", b"")
        self._task.wake("event")

    async def _write(self) -> None:
        while True:
            if not self._unsent:
                await self._writer.park()
            _check_fence(self._fence)
            await self._stream.send_all(self._unsent)
            self._unsent = b""
            self._task.wake("output")

    def waited(self) -> float:
        """See `ClientConnection.waited`."""
        return 0.0

    def resume_reading(self, wanted: int) -> bytes | None:
        """See `ClientConnection.resume_reading`."""
        if not self._chunks:
            return b"" if self.has_hung_up else None
        self._reader.unpark()
        return self._chunks.pop(0)

    def read_nowait(self) -> bytes | None:
        """See `ClientConnection.read_nowait`."""
        return self.resume_reading(0)

    def send(self, data: bytes) -> bool:
        """See `ClientConnection.send`."""
        self._unsent = data
        self._writer.unpark()
        return False

    def close(self) -> None:
        """See `ClientConnection.close`."""
        self._scope.cancel()
