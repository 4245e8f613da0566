"""The backends that the conformance suite runs on."""

import secrets
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import attrs

from leases import EtcdStore, MemoryPayloads, MemoryStore, PayloadStore, RedisPayloads, open_payloads
from leases.etcd import ETCD_LIMITS
from leases.payload._coordinated import CoordinatedPayloads
from leases.payload._memory import MEMORY_PAYLOAD_LIMITS
from leases.payload._redis._store import REDIS_LIMITS

from .._etcd import EtcdServer, store_url
from ._redis import RedisServer

VIRTUAL = ("memory", "coordinated")
REAL = ("sqlite", "postgres", "redis", "etcd")


class Backend:
    """A payload store factory for one test."""

    def __init__(self, name: str, server: RedisServer | EtcdServer | None = None, *, url: str = "") -> None:
        self.name = name
        self.url = url
        self.server = server
        self.ttl = 1 if name == "redis" else 2
        """Seconds of the shortest lease, so that it can be waited for."""
        self.large = 8 * 2**20 if name in ("memory", "sqlite", "postgres", "redis") else 900_000
        """Bytes of a value that is large and fits."""
        self._namespace = f"test-{secrets.token_hex(4)}"
        self._memory = MemoryPayloads(limits=attrs.evolve(MEMORY_PAYLOAD_LIMITS, max_value=2**26))
        self._store = MemoryStore()

    @asynccontextmanager
    async def open(self) -> AsyncGenerator[PayloadStore]:
        """Open another client on the same data."""
        if self.name == "memory":
            yield self._memory
        elif self.name == "coordinated":
            yield CoordinatedPayloads(self._store.client("payloads"))
        elif self.url:
            async with open_payloads(self.url) as payloads:
                yield payloads
        elif isinstance(self.server, EtcdServer):
            url = store_url(self.server.endpoint, self._namespace)
            async with EtcdStore(url, limits=attrs.evolve(ETCD_LIMITS, min_ttl=2)) as store:
                yield CoordinatedPayloads(store)
        else:
            assert self.server is not None
            async with RedisPayloads(self.server.url, limits=attrs.evolve(REDIS_LIMITS, min_ttl=1)) as payloads:
                yield payloads
