"""What producers and consumers have in common, as their users have them."""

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
    """A producer or a consumer. The tree of actors does not hold it: when its user has dropped it without closing it,
    its actor ends too, contributes to no lease any more, and deletes nothing; the rest goes by the TTL."""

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
        """Be a child of a client, and let `start` start the actor. Called once, by the client."""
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
        """The id of the channel. Others can open it by that, if they know no name of it."""
        return self._engine.membership.channel

    @property
    def member(self) -> str:
        """What names this producer or consumer in its channel, and no other. It changes after a rejoin."""
        return self._engine.membership.member

    @property
    def is_closed(self) -> bool:
        """Whether `aclose` has succeeded."""
        return self._engine.is_closed

    async def aclose(self) -> None:
        """Leave the channel. Whoever waits in another call gets ChannelClosed at once.

        It does not wait for a store for longer than some seconds: what could not be taken back is one warning, and goes
        by its TTL. May be called any number of times, at the same time too: there is one end. If it raises, it has not
        closed, and can be called again. A checkpoint; cancelled, the end goes on.
        """
        self._finalizer.detach()  # whoever drops it now does not disturb its end
        if self._actor is not None and not self._engine.is_closed:
            try:
                await self._prepare_close()
            finally:  # closing continues even if the caller is cancelled
                self._actor.box_.cell.end("stop")
                self._engine.shut("it was closed")
            await self._actor.stop()
        async with self._closing:
            if self._actor is not None and not self._engine.is_closed:  # its actor could not: this is the next attempt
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
    """In any thread, perhaps from garbage collection."""
    try:
        token.run_sync_soon(engine.abandon)
    except trio.RunFinishedError:
        pass
