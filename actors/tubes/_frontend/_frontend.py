"""The frontend actor, which accepts connections."""

from __future__ import annotations

import logging
import select
from contextlib import ExitStack
from math import inf
from typing import TYPE_CHECKING, ClassVar, Final

import attrs
import trio
from trio.lowlevel import wait_readable

from actors._core._actor import Actor
from actors._core._handlers import handles
from actors._core._message import Request
from actors._errors import StartFailed
from actors.tubes._listen import name_of
from lifecycle._util._accept import AcceptPolicy

from ._connection import FencedConnection, HangupMonitor, StreamConnection, wrap_socket
from ._session import Session

if TYPE_CHECKING:
    import socket
    from collections.abc import Sequence

    from ._connection import ClientConnection
    from ._server_state import ServerState

RETRY_INTERVAL: Final = 1.0
"""Seconds between attempts on a listener that keeps failing."""

WARNING_INTERVAL: Final = 60.0
"""Minimum seconds between two warnings of the same kind."""

_log = logging.getLogger("tenure.tubes")


@attrs.frozen(eq=False)
class Connect(Request[None]):
    """A request to serve a client over `stream`.

    The reply arrives once the session has started. The stream is closed when the client disconnects or the server
    stops.
    """

    shield: ClassVar[bool] = True

    stream: trio.abc.Stream


class Frontend(Actor[Connect]):
    """The actor that accepts connections, up to the limit, and spawns a session for each.

    A crash closes its sessions. The restarted frontend reuses the listeners, so clients in the backlog are unaffected.
    """

    interrupt_on_stop_: ClassVar[bool] = True

    def __init__(
        self, server: ServerState, listeners: Sequence[socket.socket], session: type[Session] = Session
    ) -> None:
        self._server = server
        self._listeners = listeners
        self._session = session
        self._hangups = HangupMonitor() if listeners and hasattr(select, "epoll") else None
        self._warned_at: dict[str, float] = {}

    async def started(self) -> None:
        if self._hangups is not None:
            self.context.start_soon(self._hangups.run)
        for listener in self._listeners:
            listener.setblocking(False)
            self.context.start_soon(self._accept, listener)

    @handles(Connect)
    async def connect(self, msg: Connect) -> None:
        """See `Connect`."""
        await self._server.connection_permits.acquire()
        await self._start_session(StreamConnection(msg.stream))

    async def _accept(self, listener: socket.socket) -> None:
        """Accept clients until the listener is closed. Never gives up: a crash would disconnect every client."""
        policy, connection_permits, address = AcceptPolicy(), self._server.connection_permits, name_of(listener)
        while listener.fileno() >= 0:
            if not connection_permits.value:
                self._warn(
                    "Connection limit of %d reached; new clients wait. "
                    "Check --connections (max_connections) and the file descriptor limit (ulimit -n).",
                    self._server.settings.max_connections,
                )
            try:
                await self._start_session(await self._next_connection(listener))
            except BlockingIOError:
                continue  # another frontend process took the client, or the listener was closed
            except (OSError, StartFailed) as error:
                self._warn("Cannot accept a connection on %s: %s. Retrying.", address, error)
                delay = policy.failed(error.errno if isinstance(error, OSError) else None)
            else:
                policy.accepted()
                continue
            await trio.sleep(RETRY_INTERVAL if delay is None else delay)

    async def _next_connection(self, listener: socket.socket) -> ClientConnection:
        """Take a connection permit and accept a client. Returns the permit on failure."""
        connection_permits, arrivals = self._server.connection_permits, self._server.arrivals
        await connection_permits.acquire()
        with ExitStack() as undo:
            undo.callback(connection_permits.release)
            if listener.fileno() < 0:  # closed during the wait for a permit
                raise BlockingIOError
            await wait_readable(listener)
            connection = undo.enter_context(listener.accept()[0])
            wire = wrap_socket(connection, self._hangups, arrivals.popleft() if arrivals else None)
            undo.pop_all()
        return wire

    def _warn(self, message: str, *arguments: object) -> None:
        now = trio.current_time()
        if now - self._warned_at.get(message, -inf) >= WARNING_INTERVAL:
            self._warned_at[message] = now
            _log.warning(message, *arguments)

    async def _start_session(self, wire: ClientConnection) -> None:
        """Spawn a session, which releases the connection permit when it exits."""
        fence = self._server.settings.fence
        if fence is not None:
            wire = FencedConnection(wire, fence)
        try:
            await self.context.spawn(self._session, self._server, wire)
        except StartFailed:
            self._server.connection_permits.release()
            await wire.close()  # noqa: ASYNC120 (no checkpoint)
            raise
