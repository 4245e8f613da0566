"""Look through the TLS layer of a stream or listener, at its socket."""

import fcntl
import select
import socket
import sys
import termios
from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from typing import Any, Final, cast, final

import trio

from lifecycle._util._direct_socket import is_system_socket

type TlsStream = trio.SSLStream[trio.abc.Stream]

STREAM_ERRORS: Final = (trio.BrokenResourceError, trio.ClosedResourceError)
"""What a stream raises once its client is gone."""


def as_tls(stream: trio.abc.Stream) -> TlsStream | None:
    """Return `stream` if it uses TLS, and otherwise None."""
    return cast("TlsStream", stream) if isinstance(stream, trio.SSLStream) else None


def transport_of(stream: trio.abc.Stream) -> trio.abc.Stream:
    """Return the stream below TLS, or `stream` itself if it uses none."""
    tls = as_tls(stream)
    transport = stream if tls is None else tls.transport_stream
    return transport.stream if isinstance(transport, _SendErrorCatcher) else transport


@contextmanager
def catch_tls_send_errors(stream: trio.abc.Stream, on_error: Callable[[], None]) -> Generator[None]:
    """Make a TLS stream call `on_error` when a send fails. An exception would make its input unreadable too."""
    if (tls := as_tls(stream)) is None:
        yield
        return
    transport = tls.transport_stream
    tls.transport_stream = _SendErrorCatcher(transport, on_error)
    try:
        yield
    finally:
        tls.transport_stream = transport


@final
class _SendErrorCatcher(trio.abc.Stream):
    def __init__(self, stream: trio.abc.Stream, on_error: Callable[[], None]) -> None:
        self.stream = stream
        self._on_error = on_error

    def __getattr__(self, name: str) -> Any:
        return getattr(self.stream, name)  # A program that has attached the TLS stream may still look for its socket.

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        try:
            await self.stream.send_all(data)
        except STREAM_ERRORS:
            self._on_error()

    async def wait_send_all_might_not_block(self) -> None:
        await self.stream.wait_send_all_might_not_block()

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        return await self.stream.receive_some(max_bytes)

    async def aclose(self) -> None:
        await self.stream.aclose()


async def send_eof(stream: trio.abc.Stream) -> None:
    """End the output but not the input, if possible. TLS gets no close_notify, after which it could not be read."""
    if isinstance(transport := transport_of(stream), trio.abc.HalfCloseableStream):
        with suppress(*STREAM_ERRORS):
            await transport.send_eof()


def peer_address(stream: trio.abc.Stream) -> Any:
    """Return the client's address, or None if the stream has no socket or the client has already left."""
    transport = transport_of(stream)
    try:
        return transport.socket.getpeername() if isinstance(transport, trio.SocketStream) else None
    except OSError:
        return None


def has_undelivered_output(stream: trio.abc.Stream) -> bool:
    """Return whether a reset could still discard some of the output."""
    return undelivered_bytes(stream) > 1  # The FIN counts as one.


def undelivered_bytes(stream: trio.abc.Stream) -> int:
    """Return the size of the kernel's TCP send queue. It is 0 for other streams, and on systems other than Linux."""
    transport = transport_of(stream)
    if isinstance(transport, trio.SocketStream) and transport.socket.family in (socket.AF_INET, socket.AF_INET6):
        return _queue_size(transport, termios.TIOCOUTQ)
    return 0


def unread_bytes(stream: trio.abc.Stream) -> int:
    """Return the size of the kernel's receive queue. It is 0 without a socket, and on systems other than Linux."""
    transport = transport_of(stream)
    if isinstance(transport, trio.SocketStream) and is_system_socket(transport.socket):
        return _queue_size(transport, termios.FIONREAD)
    return 0


def _queue_size(stream: trio.SocketStream, request: int) -> int:
    if sys.platform == "linux":
        with suppress(OSError, ValueError):  # The socket is closed.
            return int.from_bytes(fcntl.ioctl(stream.socket.fileno(), request, bytes(4)), sys.byteorder)
    return 0


def may_have_hung_up(stream: trio.abc.Stream) -> bool:
    """Return whether an EOF or a reset may follow the unread input. Only a socket on Linux can rule that out."""
    transport = transport_of(stream)
    if sys.platform == "linux" and isinstance(transport, trio.SocketStream):
        with suppress(OSError, ValueError):  # The socket is closed.
            poll = select.poll()
            poll.register(transport.socket.fileno(), select.POLLRDHUP)
            return bool(poll.poll(0))
    return True


def enable_keepalive(stream: trio.abc.Stream) -> None:
    """Make the kernel probe a silent client, at the intervals that the operating system sets."""
    transport = transport_of(stream)
    if isinstance(transport, trio.SocketStream):
        with suppress(OSError):
            transport.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, True)


def bound_address(listener: trio.abc.Listener[Any]) -> Any:
    """Return the listener's address, or None if it has no socket."""
    transport: object = getattr(listener, "transport_listener", listener)
    return transport.socket.getsockname() if isinstance(transport, trio.SocketListener) else None
