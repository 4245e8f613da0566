"""What an `App` provides to its entities, as protocols, so that this package need not import it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol, TypeVar

import attrs

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from ._stores._protocol import StoredMessage

T = TypeVar("T")


class Bridge(Protocol):
    """Runs an async function in the system's Trio run, for a caller outside it."""

    async def call(self, function: Callable[[], Awaitable[T]], /) -> T: ...

    def call_blocking(self, function: Callable[[], Awaitable[T]], /) -> T: ...


class OutboxTarget(Protocol):
    """An app's job queues. They drop a repeat of a job for at least a minute after it was stored."""

    def deserialize_(self, data: bytes, headers: Any, /) -> Any: ...

    async def put_some(self, items: Any, /) -> Sequence[int]:
        """Store at least one item, and return the indexes of those that are stored."""
        ...


class FencedWrite(Protocol):
    """Changes outbox messages if this process still has the epoch in which it read them, and returns whether it has."""

    async def __call__(self, *, updated: Sequence[StoredMessage] = (), consumed: Sequence[bytes] = ()) -> bool: ...


class Relay(Protocol):
    """Delivers and deletes the first due messages of one key by itself. It returns False to be called again later."""

    async def __call__(self, messages: Sequence[StoredMessage], write: FencedWrite, /) -> bool: ...


class Clock(Protocol):
    def now(self) -> float:
        """Return the time in seconds since the epoch."""
        ...


class Tester(Clock, Protocol):
    def report_error(self, error: BaseException, /) -> None:
        """Take the error of a turn that has no caller."""
        ...


@attrs.frozen
class AppServices:
    """The keys of the mappings are the names of outboxes."""

    bridge: Bridge
    targets: Mapping[str, OutboxTarget]
    relays: Mapping[str, Relay]
    tester: Tester | None = None
