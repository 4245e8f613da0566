"""One viewer: its wishes come in, and what is new goes out, no faster than it is taken."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import msgspec
import trio

from lifecycle._util._struct import Struct
from transport import SocketClosed

from ._view import ViewRequest

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from transport import HttpSocket

    from ._sampler import Sampler
    from ._view import View

SUBPROTOCOL: Final = "tenure.ui.v1"

PATIENCE: Final = 30.0
"""Seconds that a viewer has to say that it has seen what it was sent."""

LEAST_PAUSE: Final = 0.03
"""Seconds between two messages to one viewer, however often it wishes something else."""


class ViewerMessage(Struct, frozen=True, forbid_unknown_fields=True):
    """What a viewer says: the number of the last message that it has shown, and its wishes if they are others now."""

    seen: int = 0
    wish: ViewRequest | None = None


_read = msgspec.json.Decoder(ViewerMessage).decode


@final
class ViewerSession:
    """A conversation with one viewer.

    It gets a message when it wishes something else, and when there is news and it has shown the message before. So a
    slow one gets fewer, each with the state of its moment; one that shows nothing for 30 seconds is closed.
    """

    def __init__(self, sampler: Sampler, view: View, socket: HttpSocket) -> None:
        self._sampler = sampler
        self._socket = socket
        self._view = view
        self._sent = self._seen = 0
        self._sent_at = trio.current_time()
        self._beat = 0
        """Of the sampler, at the last message."""
        self._has_wish = False
        self._woken = trio.Event()
        self._end: SocketClosed | None = None

    async def run(self) -> None:
        """Talk until the viewer has gone: raises `SocketClosed`."""
        with self._sampler.seen_by(self._wake):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._until_closed, self._listen, nursery.cancel_scope)
                await self._until_closed(self._tell, nursery.cancel_scope)
        if self._end is not None:
            raise self._end

    async def _until_closed(self, work: Callable[[], Awaitable[None]], scope: trio.CancelScope) -> None:
        try:
            await work()
        except SocketClosed as exc:
            self._end = self._end or exc
            scope.cancel()

    def _wake(self) -> None:
        self._woken.set()

    async def _listen(self) -> None:
        while True:
            text = await self._socket.receive()
            try:
                word = _read(text)
            except msgspec.MsgspecError as exc:
                raise SocketClosed(1008, "a message that is not understood") from exc
            self._seen = max(self._seen, min(word.seen, self._sent))
            if word.wish is not None:
                self._view.want(word.wish)
                self._has_wish = True
            self._wake()

    async def _tell(self) -> None:
        while True:
            while not self._is_due():
                self._woken = trio.Event()
                await self._woken.wait()
            self._has_wish, self._beat = False, self._sampler.beat
            message = await self._view.update()
            self._sent += 1
            self._sent_at = trio.current_time()
            await self._socket.send(msgspec.json.encode({"seq": self._sent, **message}).decode())
            await trio.sleep(LEAST_PAUSE)

    def _is_due(self) -> bool:
        if self._has_wish:
            return True
        if self._seen < self._sent or not self._sent:
            if trio.current_time() > self._sent_at + PATIENCE:
                raise SocketClosed(1008, "nobody looks")
            return False
        return self._beat != self._sampler.beat
