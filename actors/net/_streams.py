"""Look through the TLS layer of a stream or listener."""

from __future__ import annotations

from typing import Any, Final, TypeAlias, cast

import trio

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


def bound_address(listener: trio.abc.Listener[Any]) -> Any:
    """Return the listener's address, or None if it has no socket."""
    transport: object = getattr(listener, "transport_listener", listener)
    return transport.socket.getsockname() if isinstance(transport, trio.SocketListener) else None
