"""The endpoints that a client must close before itself, including those that are still opening."""

from __future__ import annotations

import weakref
from contextlib import contextmanager
from typing import TYPE_CHECKING, Literal, final

import trio

from actors.mq._errors import ClientClosed, CloseFailed

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Generator

RegistryState = Literal["open", "closing", "closed"]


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
    def opening(self) -> Generator[None, None, None]:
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
        """Add an endpoint before opening it. `close` is a bound method and is held weakly. Raises ClientClosed."""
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
        """Close all endpoints, allowing those that are opening `grace` seconds to finish. Raises CloseFailed."""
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
