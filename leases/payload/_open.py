"""Open a payload store by URL."""

from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import timedelta

import attrs

from leases._errors import StoreError, StoreUrlInvalid
from leases._open import EMBEDDED, open_simulated, open_store
from leases._store._builtin_payloads import HasPayloads
from leases._store._values import StoreLimits
from leases.memory._client import MemoryClient
from leases.payload._store import PayloadStore
from lifecycle._util._durations import to_optional_whole_seconds
from lifecycle._util._environment import simulated_environment
from lifecycle._util._parse import backend_of, normalize_url
from lifecycle._util._redact import redact
from lifecycle._util._setup_errors import opening
lazy from leases._store._protocol import CoordinationStore
lazy from leases.etcd import ETCD_LIMITS

from ._coordinated import CoordinatedPayloads
from ._memory import MEMORY_PAYLOAD_LIMITS, MemoryPayloads
from ._redis._store import REDIS_LIMITS, RedisPayloads
from ._redis._url import SCHEMES


@asynccontextmanager
async def open_payloads(
    where: str | PayloadStore | CoordinationStore,
    *,
    limits: StoreLimits | None = None,
    min_ttl: int | timedelta | None = None,
) -> AsyncGenerator[PayloadStore]:
    """Open a payload store for an `async with` block. Closing it changes no stored data.

    Args:
        where: `"embedded:"` (a new in-memory store), `"sqlite:PATH"`, `"postgresql://..."`, a Redis or Sentinel URL
            (see `RedisUrl`), `"etcd://..."` (for small values), or an open store, which is not closed on exit.
            Embedded, SQLite and PostgreSQL coordination stores have a built-in payload store; any other keeps payloads
            as ordinary keys.
        limits: Replaces the backend's default limits. Valid only with a URL.
        min_ttl: Replaces only the default minimum TTL, in seconds. Ignored with `limits` or an open store.

    Raises:
        StoreUrlInvalid: The URL is invalid.
        StoreError: The store cannot be opened.
    """
    min_ttl = to_optional_whole_seconds(min_ttl)
    if isinstance(where, str):
        async with opening(lambda: _from_url(where, limits, min_ttl), StoreError) as payloads:
            yield payloads
    elif limits is not None:
        raise StoreUrlInvalid(where.uid, "limits= applies only to a URL; an open store has its own limits")
    elif isinstance(where, PayloadStore):
        yield where
    else:
        yield _from_store(where)


def _from_store(store: CoordinationStore) -> PayloadStore:
    if isinstance(store, MemoryClient):
        return store.payloads
    if isinstance(store, HasPayloads):
        return store.payload_store()
    return CoordinatedPayloads(store)


def _from_url(url: str, limits: StoreLimits | None, min_ttl: int | None) -> AbstractAsyncContextManager[PayloadStore]:
    backend = backend_of(url)
    scheme, found, _ = normalize_url(url).partition("://")
    if backend == "memory":
        return MemoryPayloads(limits=limits or _with_min_ttl(MEMORY_PAYLOAD_LIMITS, min_ttl))
    if backend in ("sqlite", "postgres"):
        return _builtin(url, limits, min_ttl)
    environment = simulated_environment()
    if environment is not None and scheme in SCHEMES:
        limits = limits or _with_min_ttl(REDIS_LIMITS, min_ttl)
        return _as_keys(open_simulated(environment, url, limits, payloads=True))
    if found and scheme in SCHEMES:
        return RedisPayloads(url, limits=limits or _with_min_ttl(REDIS_LIMITS, min_ttl))
    if found and scheme == "etcd":
        return _as_keys(open_store(url, limits=limits or _with_min_ttl(ETCD_LIMITS, min_ttl)))
    raise StoreUrlInvalid(
        redact(url),
        f"expected {EMBEDDED!r}, 'sqlite:PATH', 'postgresql://', 'redis[s]://', 'redis[s]+sentinel://' or 'etcd://'",
    )


def _with_min_ttl(limits: StoreLimits, min_ttl: int | None) -> StoreLimits:
    return limits if min_ttl is None else attrs.evolve(limits, min_ttl=min_ttl)


@asynccontextmanager
async def _as_keys(opener: AbstractAsyncContextManager[CoordinationStore]) -> AsyncGenerator[PayloadStore]:
    async with opener as store:
        yield CoordinatedPayloads(store)


@asynccontextmanager
async def _builtin(url: str, limits: StoreLimits | None, min_ttl: int | None) -> AsyncGenerator[PayloadStore]:
    async with open_store(url, limits=limits or _with_min_ttl(StoreLimits(), min_ttl)) as store:
        assert isinstance(store, HasPayloads)
        yield store.payload_store() if limits is None else store.payload_store(max_value=limits.max_value)
