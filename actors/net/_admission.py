"""Acquire a slot for a new client, and complete its TLS and WebSocket handshakes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import attrs
import trio

lazy from actors._model.core._cell import Cell

from ._client import Client, ServerParts
from ._streams import STREAM_ERRORS, TlsStream, as_tls
lazy from ._capacity import Slot
lazy from ._log import ServerLog

type ClientFactory = Callable[[trio.abc.Stream, object, Slot, Cell, ServerParts], Client]

type Handshake = Callable[[trio.abc.Stream, object, ServerParts], Awaitable[ClientFactory | None]]
"""The opening of a protocol, which precedes the actor. It returns None if it has refused the client."""


@attrs.frozen(eq=False)
class Admission:
    """A client that has no actor yet."""

    stream: trio.abc.Stream
    peer: object
    slot: Slot
    waits_if_full: bool
    scope: trio.CancelScope = attrs.field(factory=trio.CancelScope)

    async def complete(self, server: ServerParts, handshake: Handshake | None) -> ClientFactory | None:
        """Return what creates the client, or None if the client is refused or `scope` is cancelled."""
        with self.scope:
            if not await self._acquire_slot(server):
                return None
            tls, within = as_tls(self.stream), server.limits.handshake_timeout
            if tls is None or await _complete_tls_handshake(tls, self.peer, within, server.log):
                return Client if handshake is None else await handshake(self.stream, self.peer, server)
        return None

    async def _acquire_slot(self, server: ServerParts) -> bool:
        if self.slot.try_acquire():
            return True
        if not self.waits_if_full:
            server.log.too_many_clients(self.peer)
            return False
        if server.actor.ending is None:
            server.log.clients_wait()
        await self.slot.acquire()
        return True


async def _complete_tls_handshake(tls: TlsStream, peer: object, within: float, log: ServerLog) -> bool:
    """Return whether the client completes its handshake in `within` seconds."""
    with trio.move_on_after(within):
        try:
            await tls.do_handshake()
        except STREAM_ERRORS as error:
            log.handshake_failed(peer, error)
            return False
        return True
    log.handshake_timed_out(peer, "TLS")
    return False
