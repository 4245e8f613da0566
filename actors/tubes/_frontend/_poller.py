"""Readiness of many sockets through one descriptor, so that Trio wakes one task for all of them."""

import select
import selectors
from collections.abc import Callable
from typing import Final, final

from trio.lowlevel import notify_closing

# The values are those of epoll.
READABLE: Final = 0x1
WRITABLE: Final = 0x4
BROKEN: Final = 0x8 | 0x10
"""The connection was reset or closed in both directions. Reported without being requested."""
HANGUP: Final = 0x2000
"""The peer has closed its sending side, even if unread data remains. Only epoll reports this."""


@final
class Poller:
    """A level-triggered set of sockets, each with a callback that takes the events.

    On Linux it uses epoll directly, because `selectors` cannot report `HANGUP`.
    """

    def __init__(self) -> None:
        self._backend = select.epoll() if hasattr(select, "epoll") else _SelectorBackend()
        self._supported = READABLE | WRITABLE | (0 if isinstance(self._backend, _SelectorBackend) else HANGUP)
        self.callbacks: dict[int, Callable[[int], None]] = {}
        self.poll: Callable[[float, int], list[tuple[int, int]]] = self._backend.poll
        """Takes a timeout in seconds and a maximum count, and returns (descriptor, events) pairs."""

    def fileno(self) -> int:
        """Return a descriptor that is readable while any socket is ready."""
        return self._backend.fileno()

    def watch(self, descriptor: int, events: int, callback: Callable[[int], None]) -> None:
        """Set the events to report for a socket. Pass 0 before closing it. Raises `OSError`."""
        if events := events & self._supported:
            (self._backend.modify if descriptor in self.callbacks else self._backend.register)(descriptor, events)
            self.callbacks[descriptor] = callback
        elif self.callbacks.pop(descriptor, None) is not None:
            self._backend.unregister(descriptor)

    def interrupt_on_connect(self, listener: int) -> bool:
        """Make `poll` report a listener, which has no callback, once per new client. Return False if unsupported."""
        if isinstance(self._backend, _SelectorBackend):
            return False
        self._backend.register(listener, READABLE | select.EPOLLET)
        return True

    def close(self) -> None:
        """Release the descriptor."""
        notify_closing(self.fileno())
        self._backend.close()


@final
class _SelectorBackend:
    """The interface of `select.epoll` on the platform's selector, which is kqueue on macOS and the BSDs."""

    def __init__(self) -> None:
        self._selector = selectors.DefaultSelector()

    def fileno(self) -> int:
        return self._selector.fileno()

    def register(self, descriptor: int, events: int) -> None:
        self._selector.register(descriptor, _TO_SELECTOR[events])

    def modify(self, descriptor: int, events: int) -> None:
        self._selector.modify(descriptor, _TO_SELECTOR[events])

    def unregister(self, descriptor: int) -> None:
        self._selector.unregister(descriptor)

    def poll(self, timeout: float, _limit: int, /) -> list[tuple[int, int]]:
        # Truncating the list could starve the sockets at its end.
        return [(key.fd, _FROM_SELECTOR[events]) for key, events in self._selector.select(timeout)]

    def close(self) -> None:
        self._selector.close()


_TO_SELECTOR: Final = {
    0: 0,
    READABLE: selectors.EVENT_READ,
    WRITABLE: selectors.EVENT_WRITE,
    READABLE | WRITABLE: selectors.EVENT_READ | selectors.EVENT_WRITE,
}
_FROM_SELECTOR: Final = {theirs: ours for ours, theirs in _TO_SELECTOR.items()}
