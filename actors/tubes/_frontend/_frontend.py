"""The frontend actor, which accepts and serves connections."""

import socket
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from math import inf
from typing import ClassVar, Final

import attrs
import trio
from trio.lowlevel import wait_readable

from actors._model.core._actor import Actor
from actors._model.core._handlers import handles
from actors._model.core._message import Request
from actors.tubes._listen import name_of
from lifecycle._util._accept import AcceptPolicy
from lifecycle._util._fork import close_in_child
from lifecycle._util._logs import get_logger

from ._connection import SocketConnection, StreamConnection
from ._dispatcher import Dispatcher
from ._session import Session
from ._session_task import SessionTask
lazy from ._poller import Poller
lazy from ._server_state import ServerState

RETRY_INTERVAL: Final = 1.0
"""Seconds between attempts on a listener that keeps failing."""

MAX_ACCEPTS: Final = 32
"""Clients accepted per wake-up. One per time slice would let the backlog of a busy server overflow."""

WARNING_INTERVAL: Final = 60.0
"""Minimum seconds between two warnings of the same kind."""

_log = get_logger("tenure.tubes")


@attrs.frozen(eq=False)
class Connect(Request[None]):
    """A request to serve a client over `stream`.

    The reply arrives once the session has started. The stream is closed when the client disconnects or the server
    stops.
    """

    shield: ClassVar[bool] = True

    stream: trio.abc.Stream


class Frontend(Actor[Connect]):
    """The actor that accepts connections, up to the limit, and runs a session for each.

    A crash closes its sessions. The restarted frontend reuses the listeners, so clients in the backlog are unaffected.
    """

    is_internal_: ClassVar[bool] = True
    interrupt_on_stop_: ClassVar[bool] = True

    owns_thread: ClassVar[bool] = False
    """Whether the server has the event loop to itself, and so may block it for the next command or a write."""

    def __init__(
        self, server: ServerState, listeners: Sequence[socket.socket], task: type[SessionTask] = SessionTask
    ) -> None:
        self._server = server
        self._listeners = listeners
        self._task = task
        self._warned_at: dict[str, float] = {}

    async def started(self) -> None:
        context, cell = self.context, self.context.cell_
        report_crash = partial(context.cell_.system.count_crash, cell, event="closed a connection after an error")
        self._dispatcher = Dispatcher(self._server.owners, cell.mailbox.slice.clock, report_crash)
        for listener in self._listeners:
            listener.setblocking(False)
        is_serving = trio.Event()
        context.start_soon(self._serve, is_serving)
        await is_serving.wait()

    async def _serve(self, is_serving: trio.Event) -> None:
        with closing(self._dispatcher) as dispatcher:
            async with trio.open_nursery() as nursery:
                if self._listeners:
                    poller = dispatcher.open_poller(self._listeners, owns_thread=self.owns_thread)
                    for listener in self._listeners:
                        nursery.start_soon(self._accept, listener, poller)
                self._nursery = nursery
                is_serving.set()
                await dispatcher.run()

    @handles(Connect)
    async def connect(self, msg: Connect) -> None:
        """See `Connect`."""
        await self._server.connection_permits.acquire()
        with ExitStack() as undo:
            undo.callback(self._server.connection_permits.release)
            task = self._task(self._dispatcher)
            wire = StreamConnection(msg.stream, task, self._server.settings.fence)
            # `context.start_soon` skips a task that is cancelled before it starts, which would leave the stream open.
            self._nursery.start_soon(wire.run)
            undo.pop_all()
        task.start(Session(task, self._server, wire).run())

    async def _accept(self, listener: socket.socket, poller: Poller) -> None:
        """Accept clients until the listener is closed. Never gives up: a crash would disconnect every client."""
        if listener.fileno() < 0:  # closed by a shutdown right after the start
            return
        policy, connection_permits, address = AcceptPolicy(), self._server.connection_permits, name_of(listener)
        while listener.fileno() >= 0:
            if not connection_permits.value:
                self._warn(
                    "Connection limit of %d reached; new clients wait. "
                    "Check --connections (max_connections) and the file descriptor limit (ulimit -n).",
                    self._server.settings.max_connections,
                )
            try:
                await self._accept_waiting(listener, poller)
            except OSError as error:
                self._warn("Cannot accept a connection on %s: %s. Retrying.", address, error)
                delay = policy.failed(error.errno)
            else:
                policy.accepted()
                continue
            await trio.sleep(RETRY_INTERVAL if delay is None else delay)

    async def _accept_waiting(self, listener: socket.socket, poller: Poller) -> None:
        """Wait for a client and a connection permit, then accept as many clients as are waiting and permitted."""
        connection_permits = self._server.connection_permits
        await wait_readable(listener)
        # Frontend processes alternate, so that a burst of clients is spread over them.
        limit = 1 if self._server.is_multiprocess else MAX_ACCEPTS
        if connection_permits.value:
            connection_permits.acquire_nowait()
        else:
            await connection_permits.acquire()
        with suppress(BlockingIOError, trio.WouldBlock):
            self._start_session(listener, poller)
            for _ in range(limit - 1):
                connection_permits.acquire_nowait()
                self._start_session(listener, poller)

    def _start_session(self, listener: socket.socket, poller: Poller) -> None:
        """Accept a client and pass the caller's connection permit to its session. Releases the permit on failure."""
        server, task = self._server, self._task(self._dispatcher)
        with ExitStack() as undo:
            undo.callback(server.connection_permits.release)
            if listener.fileno() < 0:  # closed during the wait
                return
            connection = undo.enter_context(close_in_child(listener.accept()[0]))
            arrived_at = server.arrivals.popleft() if server.arrivals else None
            wire = SocketConnection(connection, task, poller, server.settings.fence, arrived_at)
            undo.pop_all()
        task.start(Session(task, server, wire).run())

    def _warn(self, message: str, *arguments: object) -> None:
        now = trio.current_time()
        if now - self._warned_at.get(message, -inf) >= WARNING_INTERVAL:
            self._warned_at[message] = now
            _log.warning(message, *arguments)


class StandaloneFrontend(Frontend):
    """The frontend of a server that shares its process with no application."""

    owns_thread: ClassVar[bool] = True
