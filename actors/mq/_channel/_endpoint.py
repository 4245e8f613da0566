"""The opening and closing of producers and consumers.

`ChannelEndpoint` is the base class of their public handles. `EndpointRegistry` lists the endpoints that a client must
close before itself, including those that are still opening.
"""

import weakref
from collections.abc import Awaitable, Callable, Generator
from contextlib import contextmanager, suppress
from types import TracebackType
from typing import Any, Literal, Self, final

import trio

from actors._model.core._internals import cell_of
from actors._model.stopping._slow_stop import internal_stop
from actors.mq._errors import ClientClosed, CloseFailed
lazy from actors._model.core._ref import Ref

lazy from ._engine import EndpointEngine

RegistryState = Literal["open", "closing", "closed"]


class ChannelEndpoint[E: EndpointEngine]:
    """A producer or consumer handle.

    The actor tree does not reference the handle. If it is garbage collected without being closed, its actor stops and
    its leases are left to expire.
    """

    def __init__(self, engine: E) -> None:
        self._engine: E = engine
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
    def engine_(self) -> E:
        return self._engine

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
        return self._engine.has_left

    async def aclose(self) -> None:
        """Leave the channel. Calls that are waiting raise `ChannelClosed`.

        Waits for the stores for a few seconds at most; if they do not respond, it logs a warning and the member lease
        expires. Idempotent and safe to call concurrently. If it raises, it can be called again. A checkpoint; closing
        continues if the caller is cancelled.
        """
        self._finalizer.detach()  # garbage collection must not interfere with the close
        if self._actor is not None and not self._engine.has_left:
            try:
                await self._prepare_close()
            finally:  # closing continues even if the caller is cancelled
                cell_of(self._actor).end("stop")
                self._engine.shut("it was closed")
            with internal_stop():
                await self._actor.stop()
        async with self._closing:
            if self._actor is not None and not self._engine.has_left:  # the actor failed to close it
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
    with suppress(trio.RunFinishedError):
        token.run_sync_soon(engine.abandon)


@final
class EndpointRegistration:
    """One endpoint's entry in the registry."""

    def __init__(self, children: EndpointRegistry, close: Callable[[], Awaitable[None]]) -> None:
        self._children = children
        self._close = weakref.WeakMethod(close)  # weak, so that a dropped handle can be garbage collected
        self._opened = trio.Event()
        self._opening = trio.CancelScope()

    @property
    def is_alive(self) -> bool:
        """Whether the endpoint is still referenced."""
        return self._close() is not None

    @contextmanager
    def opening(self) -> Generator[None]:
        """Wrap the opening of the endpoint. A closing client waits for this block, or cancels it with ClientClosed."""
        try:
            with self._opening:
                yield
        finally:
            self._opened.set()
        if self._opening.cancelled_caught:
            raise ClientClosed(self._children.name)

    def unregister(self) -> None:
        """Remove the entry. Idempotent."""
        self._children.forget(self)

    async def close(self, grace: float) -> None:
        """Close the endpoint once it has opened, and propagate any error."""
        with trio.move_on_after(grace) as waiting:
            await self._opened.wait()
        if waiting.cancelled_caught:
            self._opening.cancel()
            await self._opened.wait()
        close = self._close()
        if close is not None:
            await close()


@final
class EndpointRegistry:
    """The open endpoints of one client.

    `close` closes them concurrently and refuses new ones. If some fail, the next `close` retries only those.
    """

    def __init__(self, name: str) -> None:
        self.name: str = name
        self.state: RegistryState = "open"
        self._registrations: dict[EndpointRegistration, None] = {}
        self._closing = trio.Lock()

    def __len__(self) -> int:
        return sum(registration.is_alive for registration in self._registrations)

    def register(self, close: Callable[[], Awaitable[None]]) -> EndpointRegistration:
        """Add an endpoint before opening it. `close` is a bound method and is held weakly. Raises `ClientClosed`."""
        if self.state != "open":
            raise ClientClosed(self.name)
        for dead in [registration for registration in self._registrations if not registration.is_alive]:
            del self._registrations[dead]
        registration = EndpointRegistration(self, close)
        self._registrations[registration] = None
        return registration

    def forget(self, registration: EndpointRegistration) -> None:
        """Remove an entry."""
        self._registrations.pop(registration, None)

    def begin_closing(self) -> None:
        """Refuse new children."""
        self.state = "closing" if self.state == "open" else self.state

    async def close(self, grace: float) -> None:
        """Close all endpoints, allowing those that are opening `grace` seconds to finish. Raises `CloseFailed`."""
        self.begin_closing()
        async with self._closing:
            failures: list[Exception] = []

            async def close(registration: EndpointRegistration) -> None:
                try:
                    await registration.close(grace)
                except Exception as error:
                    failures.append(error)
                else:
                    self.forget(registration)

            async with trio.open_nursery() as nursery:
                for registration in list(self._registrations):
                    nursery.start_soon(close, registration)
            if failures:
                raise CloseFailed(self.name, tuple(failures)) from failures[0]
            self.state = "closed"
