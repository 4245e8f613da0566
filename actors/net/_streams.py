"""Look through the TLS layer of a stream or listener, at its socket."""

from __future__ import annotations

import select
import socket
import sys
from contextlib import suppress
from typing import Any, Final, TypeAlias, cast

import trio

if sys.platform == "linux":
    import fcntl
    import termios

    def _send_queue_size(descriptor: int) -> int:
        return int.from_bytes(fcntl.ioctl(descriptor, termios.TIOCOUTQ, bytes(4)), sys.byteorder)

else:

    def _send_queue_size(descriptor: int) -> int:
        del descriptor
        return 0


TlsStream: TypeAlias = "trio.SSLStream[trio.abc.Stream]"

STREAM_ERRORS: Final = (trio.BrokenResourceError, trio.ClosedResourceError)
"""What a stream raises once its client is gone."""


def as_tls(stream: trio.abc.Stream) -> TlsStream | None:
    """Return `stream` if it uses TLS, and otherwise None."""
    return cast("TlsStream", stream) if isinstance(stream, trio.SSLStream) else None


def transport_of(stream: trio.abc.Stream) -> trio.abc.Stream:
    """Return the stream below TLS, or `stream` itself if it uses none."""
    tls = as_tls(stream)
    return stream if tls is None else tls.transport_stream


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
    if isinstance(transport, trio.SocketStream):
        with suppress(OSError, ValueError):  # The socket is closed.
            if transport.socket.family in (socket.AF_INET, socket.AF_INET6):
                return _send_queue_size(transport.socket.fileno())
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
