"""The actor of a server. It owns the listeners and the streams, above a supervisor with a child for each client.

Design: The shutdown needs no rule of its own for this tree. The server has no handlers, so it stops at once, and then
waits for its children and for the service task of each client. The connections are temporary children without earlier
siblings, so they stay open for the work of any actor in the system, and their crashes use no restart limit.

Rejected: Starting a server below another actor. Whether a hub's backlog is delivered would depend on the siblings.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any, ClassVar, Never, final

import trio

from actors._core._actor import Actor
from actors._core._links import links_of
from actors._core._message import Exit
from actors._stopping._policy import StopPolicy
from actors._supervision._child import Child
from actors._supervision._policy import one_for_one
from actors._telemetry._tracing import clear_trace_context
from lifecycle import scope_until

from ._accepting import accept, complete_handshake
from ._client import Client
from ._log import ServerLog
from ._mailbox import mailbox_for_client
from ._streams import as_tls, peer_address, transport_of

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from actors._core._cell import Cell
    from actors._mailbox._settings import Mailbox

    from ._limits import Limits


@final
class ServerActor(Actor[Never]):
    """Accepts clients, and starts `connection(*args)` for each."""

    has_endless_tasks_: ClassVar[bool] = True

    def __init__(
        self, listeners: Sequence[trio.abc.Listener[Any]], connection: Callable[..., Actor[Never]],
        args: tuple[object, ...], mailbox: Mailbox, limits: Limits,
    ) -> None:  # fmt: skip
        self._listeners = listeners
        self._connection = connection
        self._args = args
        self._client_mailbox = mailbox
        self._limits = limits
        self._handshakes: dict[trio.CancelScope, None] = {}
        self.clients: dict[Cell, Client] = {}
        """Each client by its actor. It counts toward `max_connections` until both its stream and its actor end."""
        self._overdue: set[Cell] = set()
        """The actors in `clients` that no longer count, because they have outlasted their streams for too long."""

    async def started(self) -> None:
        self._log = ServerLog(self.context.path, self._limits)
        self._supervision = await self.context.supervise(one_for_one())
        nursery = await self.context.enter(trio.open_nursery())  # Unlike `start_soon`, this outlasts the clients.
        nursery.start_soon(self._limit_shutdown)
        self.context.start_soon(self._accept_until_stopped, name="accept")

    @property
    def is_stopping(self) -> bool:
        """Whether the server takes no more clients."""
        cell = self.context.cell_
        return cell.ending is not None or cell.state in ("stopping", "ended") or cell.system.stopping.is_set()

    # -- accepting

    async def _accept_until_stopped(self) -> None:
        try:
            async with trio.open_nursery() as nursery:
                for listener in self._listeners:
                    nursery.start_soon(self._accept_from, listener)
                try:
                    await self.context.system.stopping.wait()
                finally:  # A drain of only this server cancels the wait. The connections stop a few turns later.
                    for client in self.clients.values():
                        client.note_server_stopping()
                nursery.cancel_scope.cancel()
        finally:
            for handshake in self._handshakes:
                handshake.cancel()

    async def _accept_from(self, listener: trio.abc.Listener[Any]) -> None:
        async with listener:
            while True:
                stream = await accept(listener, self._log)
                if self.is_stopping:
                    await trio.aclose_forcefully(stream)
                    return
                self.attach(stream)

    def attach(self, stream: trio.abc.Stream) -> None:
        """Serve `stream` in a task that the server waits for when it stops."""
        self.context.start_service(self._serve, stream, name="client")

    # -- one client

    async def _serve(self, stream: trio.abc.Stream) -> None:
        clear_trace_context()  # Each request begins a trace, also if `attach` was called inside one.
        transport = transport_of(stream)  # A TLS stream forgets it when it is unwrapped.
        try:
            try:
                peer = peer_address(stream)
                if await self._admit(stream, peer):
                    await self._start_client(stream, peer).serve()
            finally:
                await trio.aclose_forcefully(transport)
        except Exception as error:  # A fault in a stream of the application's own must not end the other clients.
            server = self.context.cell_
            server.system.count_crash(server, error, "could not serve a client")
            server.system.failed_unseen(server, Exit("failed", error))

    async def _admit(self, stream: trio.abc.Stream, peer: object) -> bool:
        """Return whether the client gets an actor. The caller must start that before its next checkpoint."""
        if len(self._handshakes) + len(self.clients) - len(self._overdue) >= self._limits.max_connections:
            self._log.too_many_clients(peer)
            return False
        tls = as_tls(stream)
        if tls is None or self.is_stopping:
            return not self.is_stopping
        with trio.CancelScope() as handshake:
            self._handshakes[handshake] = None
            try:
                is_complete = await complete_handshake(tls, peer, self._limits.handshake_timeout, self._log)
            finally:
                del self._handshakes[handshake]
            return is_complete and not self.is_stopping
        return False

    def _start_client(self, stream: trio.abc.Stream, peer: object) -> Client:
        mailbox = mailbox_for_client(self._client_mailbox)
        child = Child[Never](self._connection, *self._args, restart="temporary", mailbox=mailbox)
        actor = self._supervision.start_soon_(child)
        links_of(actor).exit_callbacks.append(_report_failed_start)
        client = Client(stream, peer, actor, self._limits, self._log, self._overdue.add, self._forget)
        self.clients[actor] = client
        return client

    def _forget(self, actor: Cell) -> None:
        del self.clients[actor]
        self._overdue.discard(actor)

    # -- shutdown

    async def _limit_shutdown(self) -> None:
        """Keep slow clients from using up a shutdown, which would make its report unhealthy."""
        deadline = self.context.system.deadline
        await self.context.system.stopping.wait()
        began = trio.current_time()

        # Until half of the time, the actors in `needs=` wait in any case, so the hooks of these connections reach them.
        with scope_until(deadline, lambda: (began + deadline.work) / 2):
            await trio.sleep_forever()
        needs = self.context.cell_.needs
        policy = StopPolicy(began, deadline.work) if needs is not None and needs.needed else None
        for client in self.clients.values():
            client.disconnect_if_behind(policy)

        # This is as long before the end of the work as the cleanup may take after it: a second at most.
        with scope_until(deadline, lambda: deadline.work - (deadline.end - deadline.work)):
            await trio.sleep_forever()
        for client in self.clients.values():
            client.finish_before(deadline.work)


def client_of(actor: Cell) -> Client | None:
    """Return the client that `actor` serves, or None if no server has started it."""
    for ancestor in actor.lineage():
        if isinstance(ancestor.target, ServerActor):
            return ancestor.target.clients.get(actor)
    return None


def _report_failed_start(actor: Cell) -> None:
    """Report an exception from a connection's constructor or `started`, for which no spawner waits."""
    if not actor.is_ready and actor.exit is not None and actor.exit.failed:
        actor.system.log_(actor, logging.ERROR, "failed to start: %r", actor.exit.cause, error=actor.exit.cause)
        actor.system.failed_unseen(actor, actor.exit)
