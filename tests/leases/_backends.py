"""Backends for the conformance suite, with a separate namespace per test."""

import secrets
from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager, asynccontextmanager

from leases import CoordinationStore, StoreLimits, open_store
from leases.memory import MemoryStore

from ._etcd import EtcdServer, store_url

LIMITS = StoreLimits(min_ttl=2)
"""The minimum TTL that etcd grants, which keeps expiry tests short."""

MEMORY = ("memory", "memory-client")
ETCD = ("etcd-gateway", "etcd-etcd3py", "etcd-alternate")


class Backend:
    """A store factory for one test. `server` is the session's etcd, if the backend uses one."""

    def __init__(self, name: str, server: EtcdServer | None = None, *, url: str = "") -> None:
        self.name = name
        self.url = url
        self.server = server
        self.namespace = f"test-{secrets.token_hex(4)}"
        self._memory: MemoryStore | None = None

    def open(self, name: str = "store") -> AbstractAsyncContextManager[CoordinationStore]:
        """Open another client on the same data."""
        if self.url:
            return open_store(self.url, limits=LIMITS)
        return self._open_memory(name) if self.server is None else self.open_etcd()

    def open_etcd(
        self, *endpoints: str, beside: str = "", **options: object
    ) -> AbstractAsyncContextManager[CoordinationStore]:
        """Open an etcd store with different endpoints, an extended prefix or extra URL options."""
        assert self.server is not None
        options |= {"etcd-gateway": {"rpc": "gateway"}, "etcd-etcd3py": {"rpc": "etcd3py"}}.get(self.name, {})
        url = store_url(",".join(endpoints or (self.server.endpoint,)), self.namespace + beside, **options)
        return _open_etcd(url)

    @asynccontextmanager
    async def _open_memory(self, name: str) -> AsyncGenerator[CoordinationStore]:
        from leases.memory import MemoryStore

        if self._memory is None:
            self._memory = MemoryStore(limits=LIMITS)
        if self.name == "memory" and name == "store":
            async with self._memory as store:
                yield store
        else:
            async with self._memory.client(name) as client:
                yield client


@asynccontextmanager
async def _open_etcd(url: str) -> AsyncGenerator[CoordinationStore]:
    from leases import EtcdStore

    async with EtcdStore(url, limits=LIMITS) as store:
        yield store
