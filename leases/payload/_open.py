"""Payload stores by URL."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import attrs

from .._errors import StoreUrlInvalid
from .._net._url import redact
from .._open import EMBEDDED, open_store
from ..memory import MemoryClient
from ._coordinated import CoordinatedPayloads
from ._memory import MEMORY_PAYLOAD_LIMITS, MemoryPayloads
from ._redis._store import REDIS_LIMITS, RedisPayloads
from ._redis._url import SCHEMES
from ._store import PayloadStore

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator
    from contextlib import AbstractAsyncContextManager

    from leases._store._protocol import CoordinationStore
    from leases._store._values import StoreLimits


@asynccontextmanager
async def open_payloads(
    where: str | PayloadStore | CoordinationStore, *, limits: StoreLimits | None = None, min_ttl: int | None = None
) -> AsyncGenerator[PayloadStore, None]:
    """A payload store for the length of a block.

    `where` is `"embedded:"` (a fresh store in this process), a Redis or Sentinel URL (see
    `RedisUrl`), `"etcd://..."` (see `EtcdUrl`; for small values), or a store: a payload store is given as it is, an
    embedded coordination store has one that goes with it, of others the keys are used. Such a store is the caller's, is
    not closed, and brings its own limits. `min_ttl` changes only that one of the limits that the kind of store has.

    Raises `StoreUrlInvalid` for another URL, and what opening the store raises. Leaving the block closes what was
    opened, and changes nothing that is stored.
    """
    if isinstance(where, str):
        async with _made(where, limits, min_ttl) as made:
            yield made
    elif limits is not None:
        raise StoreUrlInvalid(where.uid, "limits are given to a store when it is made, not when it is passed on")
    elif isinstance(where, PayloadStore):
        yield where
    elif isinstance(where, MemoryClient):
        yield where.payloads
    else:
        yield CoordinatedPayloads(where)


def _made(url: str, limits: StoreLimits | None, min_ttl: int | None) -> AbstractAsyncContextManager[PayloadStore]:
    scheme, found, _ = url.partition("://")
    if url == EMBEDDED:
        return MemoryPayloads(limits=limits or _with(MEMORY_PAYLOAD_LIMITS, min_ttl))
    if found and scheme in SCHEMES:
        return RedisPayloads(url, limits=limits or _with(REDIS_LIMITS, min_ttl))
    if found and scheme == "etcd":
        return _on_etcd(url, limits, min_ttl)
    raise StoreUrlInvalid(
        redact(url),
        f"a payload store is {EMBEDDED!r} or begins with 'redis[s]://', 'redis[s]+sentinel://' or 'etcd://'",
    )


def _with(limits: StoreLimits, min_ttl: int | None) -> StoreLimits:
    return limits if min_ttl is None else attrs.evolve(limits, min_ttl=min_ttl)


@asynccontextmanager
async def _on_etcd(url: str, limits: StoreLimits | None, min_ttl: int | None) -> AsyncGenerator[PayloadStore, None]:
    from ..etcd import ETCD_LIMITS

    async with open_store(url, limits=limits or _with(ETCD_LIMITS, min_ttl)) as store:
        yield CoordinatedPayloads(store)
