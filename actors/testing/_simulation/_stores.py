"""In-memory stores behind the simulated network."""

from collections.abc import Callable
from random import Random
from typing import Any, Final, final

import attrs
import outcome
import trio

from leases import MemoryClient, MemoryStore, StoreLimits
from lifecycle._util._parse import backend_of, database_name, normalize_url
lazy from leases.etcd import ETCD_LIMITS

from ._network import ETCD, POSTGRESQL, REDIS, SERVERS, STORE, Network
from ._process import EPOCH

REQUEST_TIMEOUT: Final = 5.0
"""Seconds until a request or watch fails after a lost packet."""

MAX_BUILTIN_PAYLOAD: Final = 256 * 1024**2

LATE_REQUEST_SHARE: Final = 0.25
"""The probability that a database runs a request only after its timeout, relative to that of a lost reply."""


@final
class Stores:
    """The stores of a simulation, created on first use."""

    def __init__(self, network: Network, random: Random) -> None:
        self.network = network
        self.random = random
        self.reply_loss: float = 0.0
        self.available: bool = True
        self._stores: dict[tuple[str, str, bool], MemoryStore] = {}
        self._entity_stores: dict[tuple[str, str], Any] = {}

    def connect(self, host: str, url: str, limits: StoreLimits | None, payloads: bool) -> Connection:
        """Open a connection. A SQLite file belongs to `host`; server URLs with the same path share one store."""
        backend, path = backend_of(url), database_name(url)
        if backend == "sqlite":
            server, limits = host, limits or StoreLimits()
            path = normalize_url(url).partition("?")[0].removeprefix("sqlite:")
        elif backend == "postgres":
            server, limits = POSTGRESQL, limits or StoreLimits(max_key=2048)
        else:
            server, limits = STORE, limits or ETCD_LIMITS
        key, stored = (server, path, payloads), limits
        if payloads or server != STORE:  # SQLite and PostgreSQL have a built-in payload store.
            size = limits.max_value if payloads else max(limits.max_value, MAX_BUILTIN_PAYLOAD)
            stored = attrs.evolve(limits, max_value=size, max_transaction=limits.max_transaction + size)
        if server == STORE:
            server = ETCD if backend == "etcd" else REDIS
        if key not in self._stores:
            self._stores[key] = MemoryStore(limits=stored)
            self.set_available(self.available)
        client = self._stores[key].client(host)
        return Connection(self, client, server, client.limits if key[0] == STORE else limits)

    def connect_entities(self, host: str, name: str, create: Callable[[], object], local: bool) -> EntityConnection:
        """Open a connection to an entity store, which is on `host` if it is `local`."""
        server = host if local else POSTGRESQL
        if (server, name) not in self._entity_stores:
            self._entity_stores[server, name] = create()
        return EntityConnection(self, self._entity_stores[server, name], host, server)

    def wake_entity_hosts(self) -> None:
        """Make idle entity hosts read their store again, as they do every second on a real one."""
        for store in self._entity_stores.values():
            store.changes_.notify()

    def set_available(self, available: bool) -> None:
        self.available = available
        for (server, _, _), store in self._stores.items():
            if available:
                store.start()
            elif server in (STORE, POSTGRESQL):
                store.stop()


class _NetworkPath:
    """Carries requests from `host` to a store on the host `server`."""

    def __init__(self, stores: Stores, host: str, server: str) -> None:
        self._stores = stores
        self._network = stores.network
        self._host = host
        self._server = server
        self._is_remote = server in SERVERS

    async def round_trip[T](self, request: Callable[[], T], *, may_be_late: bool = False) -> outcome.Outcome[T] | None:
        await trio.lowlevel.checkpoint_if_cancelled()
        await self._network.io_points.checkpoint(self._host)
        reply = await (self._exchange_or_stall if may_be_late else self._exchange)(request)
        await self._network.io_points.checkpoint(self._host)
        return reply

    async def _exchange[T](self, request: Callable[[], T]) -> outcome.Outcome[T] | None:
        clock, done = self._network.clock, trio.Event()
        timeout = clock.current_time() + REQUEST_TIMEOUT
        replies: list[outcome.Outcome[T]] = []

        def arrive() -> None:
            if self._network.reaches(self._host, self._server):
                reply, delay = outcome.capture(request), self._reply_delay()
                if delay is not None:
                    replies.append(reply)
                    clock.call_at(clock.now + delay, done.set)
                    return
            clock.call_at(timeout, done.set)

        clock.call_at(clock.current_time() + self._network.delay(self._host, self._server), arrive)
        await done.wait()
        return replies.pop() if replies else None

    async def _exchange_or_stall[T](self, request: Callable[[], T]) -> outcome.Outcome[T] | None:
        clock, random = self._network.clock, self._stores.random
        reachable = self._is_remote and self._network.reaches(self._host, self._server)
        if not reachable or random.random() >= self._stores.reply_loss * LATE_REQUEST_SHARE:
            return await self._exchange(request)
        # A database runs a stalled statement even after its client has timed out. The delay is log-uniform, so that
        # the statement can arrive at any step of the client's recovery.
        clock.call_at(clock.now + REQUEST_TIMEOUT * (1 + 10 ** random.uniform(-4, 0)), lambda: outcome.capture(request))
        await clock.sleep(REQUEST_TIMEOUT)
        return None

    def _reply_delay(self) -> float | None:
        """Draw the seconds that a reply takes, or None if it is lost."""
        stores = self._stores
        lost = self._is_remote and (
            not self._network.reaches(self._server, self._host) or stores.random.random() < stores.reply_loss
        )
        return None if lost else self._network.delay(self._server, self._host)


@final
class Connection(_NetworkPath):
    """The `StoreConnection` to a coordination or payload store."""

    def __init__(self, stores: Stores, client: MemoryClient, server: str, limits: StoreLimits) -> None:
        super().__init__(stores, client.name, server)
        self.client = client
        self.limits = limits
        self.is_database: bool = server not in (ETCD, REDIS)

    def server_time(self) -> float:
        return EPOCH + self._network.clock.now

    async def deliver_event(self) -> bool:
        delay = self._reply_delay()
        await self._network.clock.sleep(REQUEST_TIMEOUT if delay is None else delay)
        return delay is not None


@final
class EntityConnection(_NetworkPath):
    """The `EntityStoreConnection` to an entity store."""

    def __init__(self, stores: Stores, store: object, host: str, server: str) -> None:
        super().__init__(stores, host, server)
        self.store = store

    @property
    def available(self) -> bool:
        return not self._is_remote or self._stores.available

    async def round_trip[T](self, request: Callable[[], T], *, may_be_late: bool = True) -> outcome.Outcome[T] | None:
        return await super().round_trip(request, may_be_late=may_be_late)
