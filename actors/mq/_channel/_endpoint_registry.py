"""What a client closes before itself: its producers and consumers, also those that are still being opened."""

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
    """One child. `unregister` when it has closed by itself."""

    def __init__(self, children: EndpointRegistry, close: Callable[[], Awaitable[None]]) -> None:
        self._children = children
        self._close = weakref.WeakMethod(close)  # a child that nobody has any more is no child
        self._opened = trio.Event()
        self._opening = trio.CancelScope()

    @property
    def is_alive(self) -> bool:
        """Whether somebody still has the child."""
        return self._close() is not None

    @contextmanager
    def opening(self) -> Generator[None, None, None]:
        """The block in which the child is opened: a close of its parent waits for the end of it, and cancels it if it
        takes too long. Raises ClientClosed then."""
        try:
            with self._opening:
                yield
        finally:
            self._opened.set()
        if self._opening.cancelled_caught:
            raise ClientClosed(self._children.name)

    def unregister(self) -> None:
        """It has closed, and is none of the parent's any more. May be repeated."""
        self._children.forget(self)

    async def close(self, timeout: float) -> None:
        """Close the child, when it is opened. Raises what its own close raises."""
        with trio.move_on_after(timeout) as waiting:
            await self._opened.wait()
        if waiting.cancelled_caught:
            self._opening.cancel()
            await self._opened.wait()
        close = self._close()
        if close is not None:
            await close()


@final
class EndpointRegistry:
    """The children of one parent, which go before it.

    `close` closes all of them, at once, by the close that each has for everybody. If one fails, the others are closed
    yet, the parent is not, and the next `close` tries only those that are left. No child can be added from then on.
    """

    def __init__(self, name: str) -> None:
        self.name: str = name
        self.state: RegistryState = "open"
        self._registrations: dict[EndpointRegistration, None] = {}
        self._closing = trio.Lock()

    def __len__(self) -> int:
        return sum(registration.is_alive for registration in self._registrations)

    def register(self, close: Callable[[], Awaitable[None]]) -> EndpointRegistration:
        """One more child, by its bound method `close`, which is held weakly. Before anything is done to make it.

        Raises ClientClosed.
        """
        if self.state != "open":
            raise ClientClosed(self.name)
        for dead in [registration for registration in self._registrations if not registration.is_alive]:
            del self._registrations[dead]
        registration = EndpointRegistration(self, close)
        self._registrations[registration] = None
        return registration

    def forget(self, registration: EndpointRegistration) -> None:
        """It is no child any more."""
        self._registrations.pop(registration, None)

    def begin_closing(self) -> None:
        """Refuse new children."""
        self.state = "closing" if self.state == "open" else self.state

    async def close(self, timeout: float) -> None:
        """Close all children. Children that are being opened have so many seconds to be ready. Raises CloseFailed."""
        self.begin_closing()
        async with self._closing:
            failures: list[Exception] = []

            async def close(registration: EndpointRegistration) -> None:
                try:
                    await registration.close(timeout)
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
