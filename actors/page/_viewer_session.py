"""The WebSocket session of one viewer, with backpressure through acknowledgments."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import msgspec
import trio

from lifecycle._util._struct import Struct
from transport._errors import SocketClosed

from ._view import ViewRequest

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from transport._http._websocket import HttpSocket

    from ._sampler import TreeSampler
    from ._view import EmptyView, ViewerState

SUBPROTOCOL: Final = "tenure.ui.v1"

ACK_TIMEOUT: Final = 30.0
"""Seconds for a viewer to acknowledge an update."""

MIN_UPDATE_INTERVAL: Final = 0.03
"""Minimum seconds between updates, however often the view request changes."""


class ViewerMessage(Struct, frozen=True, forbid_unknown_fields=True):
    """A message from the browser: the last sequence number rendered (`seen`), or a new view request (`wish`)."""

    seen: int = 0
    wish: ViewRequest | None = None


_decode = msgspec.json.Decoder(ViewerMessage).decode


@final
class ViewerSession:
    """The connection to one browser.

    An update is sent when the view request changes, or on a tick if the previous update was acknowledged. A slow viewer
    therefore skips updates instead of queueing them. It is disconnected after `ACK_TIMEOUT`.
    """

    def __init__(self, sampler: TreeSampler, view: ViewerState | EmptyView, socket: HttpSocket) -> None:
        self._sampler = sampler
        self._socket = socket
        self._view = view
        self._sent = self._acked = 0
        self._sent_at = trio.current_time()
        self._tick = 0
        """The sampler's tick at the last update."""
        self._request_changed = False
        self._woken = trio.Event()
        self._close_reason: SocketClosed | None = None

    async def run(self) -> None:
        """Serve the viewer until the connection closes, then raise `SocketClosed`."""
        with self._sampler.subscribe(self._wake):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._until_closed, self._receive_loop, nursery.cancel_scope)
                await self._until_closed(self._send_loop, nursery.cancel_scope)
        if self._close_reason is not None:
            raise self._close_reason

    async def _until_closed(self, work: Callable[[], Awaitable[None]], scope: trio.CancelScope) -> None:
        try:
            await work()
        except SocketClosed as exc:
            self._close_reason = self._close_reason or exc
            scope.cancel()

    def _wake(self) -> None:
        self._woken.set()

    async def _receive_loop(self) -> None:
        while True:
            text = await self._socket.receive()
            try:
                message = _decode(text)
            except (msgspec.MsgspecError, UnicodeError) as exc:
                raise SocketClosed(1008, "invalid message") from exc
            self._acked = max(self._acked, min(message.seen, self._sent))
            if message.wish is not None:
                self._view.set_request(message.wish)
                self._request_changed = True
            self._wake()

    async def _send_loop(self) -> None:
        while True:
            while not self._is_due():
                self._woken = trio.Event()
                await self._woken.wait()
            self._request_changed, self._tick = False, self._sampler.tick
            message = await self._view.update()
            self._sent += 1
            self._sent_at = trio.current_time()
            await self._socket.send(msgspec.json.encode({"seq": self._sent, **message}).decode())
            await trio.sleep(MIN_UPDATE_INTERVAL)

    def _is_due(self) -> bool:
        if self._request_changed:
            return True
        if self._acked < self._sent or not self._sent:
            if trio.current_time() > self._sent_at + ACK_TIMEOUT:
                raise SocketClosed(1008, "acknowledgment timeout")
            return False
        return self._tick != self._sampler.tick
