"""The base class of the public producer and consumer handles."""

from __future__ import annotations

import weakref
from typing import TYPE_CHECKING, Any, Self

import trio

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from types import TracebackType

    from actors._core._ref import Ref

    from ._endpoint_registry import EndpointRegistration, EndpointRegistry
    from ._engine import EndpointEngine


class ChannelEndpoint:
    """A producer or consumer handle.

    The actor tree does not reference the handle. If it is garbage collected without being closed, its actor stops and
    its leases are left to expire.
    """

    def __init__(self, engine: EndpointEngine) -> None:
        self._engine: EndpointEngine = engine
        self._actor: Ref[Any] | None = None
        self._registration: EndpointRegistration | None = None
        self._closing: trio.Lock = trio.Lock()
        self._finalizer = weakref.finalize(self, _abandon, engine, trio.lowlevel.current_trio_token())
        self._finalizer.atexit = False

    def __repr__(self) -> str:
        state = "closed" if self.is_closed else "open"
        return f"<{type(self).__name__} {self.member} of channel {self._engine.membership.name}, {state}>"

    async def open_(self, children: EndpointRegistry, start: Callable[[], Awaitable[Ref[Any]]]) -> Self:
        """Register with the client and start the actor. The client calls this once."""
        self._registration = children.register(self.aclose)
        self._engine.unregister = self._registration.unregister  # also if aclose() is cancelled or never called
        try:
            with self._registration.opening():
                self._actor = await start()
        except BaseException:
            self._finalizer.detach()
            self._registration.unregister()
            raise
        return self

    @property
    def channel(self) -> int:
        """The channel's id, which other clients can use instead of a name."""
        return self._engine.membership.channel

    @property
    def member(self) -> str:
        """The unique id of this producer or consumer within its channel. It changes after a rejoin."""
        return self._engine.membership.member

    @property
    def is_closed(self) -> bool:
        """Whether it has left the channel."""
        return self._engine.is_closed

    async def aclose(self) -> None:
        """Leave the channel. Calls that are waiting raise ChannelClosed.

        Waits for the stores for a few seconds at most; if they do not respond, it logs a warning and the member lease
        expires. Idempotent and safe to call concurrently. If it raises, it can be called again. A checkpoint; closing
        continues if the caller is cancelled.
        """
        self._finalizer.detach()  # garbage collection must not interfere with the close
        if self._actor is not None and not self._engine.is_closed:
            try:
                await self._prepare_close()
            finally:  # closing continues even if the caller is cancelled
                self._actor.box_.cell.end("stop")
                self._engine.shut("it was closed")
            await self._actor.stop()
        async with self._closing:
            if self._actor is not None and not self._engine.is_closed:  # the actor failed to close it
                await self._engine.close("it was closed")
            if self._registration is not None:
                self._registration.unregister()

    async def _prepare_close(self) -> None:
        """Do what must precede the actor's stop."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.aclose()


def _abandon(engine: EndpointEngine, token: trio.lowlevel.TrioToken) -> None:
    """Schedule `engine.abandon`. The garbage collector may call this in any thread."""
    try:
        token.run_sync_soon(engine.abandon)
    except trio.RunFinishedError:
        pass
