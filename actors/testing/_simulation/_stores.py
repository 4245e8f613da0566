"""In-memory stores behind the simulated network."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypeVar, final

import attrs
import outcome
import trio

from leases import MemoryStore, StoreLimits
from lifecycle._util._parse import normalize_url

from ._network import STORE

if TYPE_CHECKING:
    from collections.abc import Callable
    from random import Random

    from leases.memory import MemoryClient

    from ._network import Network

T = TypeVar("T")

REQUEST_TIMEOUT: Final = 5.0
"""Seconds until a request or watch fails after a lost packet."""


@final
class Stores:
    """The stores of a simulation, created on first use."""

    def __init__(self, network: Network, random: Random) -> None:
        self.network = network
        self.random = random
        self.reply_loss: float = 0.0
        self.available: bool = True
        self._stores: dict[tuple[str, str, bool], MemoryStore] = {}

    def connect(self, host: str, url: str, limits: StoreLimits | None, payloads: bool) -> Connection:
        """Open a connection. A SQLite file belongs to `host`; server URLs with the same path share one store."""
        scheme, _, rest = normalize_url(url).partition("?")[0].partition(":")
        if scheme == "sqlite":
            server, path, limits = host, rest, limits or StoreLimits()
        else:
            from leases.etcd import ETCD_LIMITS

            server, path, limits = STORE, rest.removeprefix("//").partition("/")[2].strip("/"), limits or ETCD_LIMITS
        if payloads:
            limits = attrs.evolve(limits, max_transaction=limits.max_transaction + limits.max_value)
        key = server, path, payloads
        if key not in self._stores:
            self._stores[key] = MemoryStore(limits=limits)
            self.set_available(self.available)
        return Connection(self, self._stores[key].client(host), server)

    def set_available(self, available: bool) -> None:
        self.available = available
        for (server, _, _), store in self._stores.items():
            if available:
                store.start()
            elif server == STORE:
                store.stop()


@final
class Connection:
    """The `StoreConnection` between a host and a store on the host `server`."""

    def __init__(self, stores: Stores, client: MemoryClient, server: str) -> None:
        self.client = client
        self._stores = stores
        self._network = stores.network
        self._host = client.name
        self._server = server

    async def round_trip(self, request: Callable[[], T]) -> outcome.Outcome[T] | None:
        await trio.lowlevel.checkpoint_if_cancelled()
        clock, done = self._network.clock, trio.Event()
        timeout = clock.now + REQUEST_TIMEOUT
        replies: list[outcome.Outcome[T]] = []

        def arrive() -> None:
            if self._network.reaches(self._host, self._server):
                reply, delay = outcome.capture(request), self._reply_delay()
                if delay is not None:
                    replies.append(reply)
                    clock.call_at(clock.now + delay, done.set)
                    return
            clock.call_at(timeout, done.set)

        clock.call_at(clock.now + self._network.delay(self._host, self._server), arrive)
        await done.wait()
        return replies.pop() if replies else None

    async def deliver_event(self) -> bool:
        delay = self._reply_delay()
        await self._network.clock.sleep(REQUEST_TIMEOUT if delay is None else delay)
        return delay is not None

    def _reply_delay(self) -> float | None:
        """Draw the seconds that a reply takes, or None if it is lost."""
        lost = self._server == STORE and (
            not self._network.reaches(STORE, self._host) or self._stores.random.random() < self._stores.reply_loss
        )
        return None if lost else self._network.delay(self._server, self._host)
