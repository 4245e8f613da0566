"""Take new clients from a listener.

Design: `Listener.accept` drops the client's address, which the socket no longer reports after a reset. It also cannot
tell a stopping server whether a client is waiting. So for Trio's own listeners, `Acceptor` accepts on the socket.
"""

import socket
from copy import copy
from typing import Any, cast, final

import trio

from lifecycle._util._accept import AcceptPolicy
from lifecycle._util._direct_socket import is_system_socket

from ._streams import peer_address
lazy from ._log import ServerLog

type Accepted = tuple[trio.abc.Stream, object]
"""A client's stream and address."""


@final
class Acceptor:
    """Accepts the clients of one listener, which the caller closes."""

    def __init__(self, listener: trio.abc.Listener[Any], log: ServerLog) -> None:
        self._listener = listener
        self._log = log
        self._tls = cast("trio.SSLListener[trio.abc.Stream]", listener) if type(listener) is trio.SSLListener else None
        transport: object = self._listener if self._tls is None else self._tls.transport_listener
        self._socket = transport.socket if isinstance(transport, trio.SocketListener) else None

    @property
    def uses_tls(self) -> bool:
        """Whether the listener is a `trio.SSLListener`."""
        return self._tls is not None

    async def accept(self) -> Accepted:
        """Wait for the next client. Retry the errors that can pass, such as running out of file descriptors."""
        policy = AcceptPolicy()
        while True:
            try:
                accepted = await self._accept_once()
                self._log.accepted()
                return accepted
            except OSError as error:
                if (delay := policy.failed(error.errno)) is None:
                    raise
                if delay:  # Otherwise only one pending connection has failed.
                    self._log.cannot_accept(error)
            await trio.sleep(delay)

    async def accept_waiting(self) -> Accepted | None:
        """Return a client that is known to be waiting, or None. Raises `OSError`. This is not a checkpoint."""
        ours = self._socket
        if ours is None or not is_system_socket(ours) or ours.fileno() < 0:
            return None
        borrowed = socket.socket(ours.family, ours.type, ours.proto, ours.fileno())
        try:
            borrowed.setblocking(False)
            client, peer = borrowed.accept()
        except BlockingIOError:
            return None
        finally:
            borrowed.detach()
        return await self._stream_of(trio.socket.from_stdlib_socket(client)), peer

    async def _accept_once(self) -> Accepted:
        if self._socket is None:
            stream: trio.abc.Stream = await self._listener.accept()
            return stream, peer_address(stream)
        client, peer = await self._socket.accept()
        return await self._stream_of(client), peer

    async def _stream_of(self, client: trio.socket.SocketType) -> trio.abc.Stream:
        stream = trio.SocketStream(client)
        if self._tls is None:
            return stream
        tls = copy(self._tls)  # Only the listener knows its TLS settings.
        tls.transport_listener = _AcceptedListener(stream)
        return await tls.accept()


@final
class _AcceptedListener(trio.abc.Listener[trio.abc.Stream]):
    """Returns a stream that was already accepted, without a checkpoint."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream

    async def accept(self) -> trio.abc.Stream:
        return self._stream

    async def aclose(self) -> None:
        pass
