"""Stores by URL."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from ._errors import StoreUrlInvalid

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator
    from contextlib import AbstractAsyncContextManager

    from ._store._protocol import CoordinationStore
    from ._store._values import StoreLimits

EMBEDDED = "embedded:"
"""The URL of a fresh store in this process."""


@asynccontextmanager
async def open_store(
    where: str | CoordinationStore, *, limits: StoreLimits | None = None
) -> AsyncGenerator[CoordinationStore, None]:
    """A store for the length of a block.

    `where` is `"embedded:"` (a fresh store in this process), `"etcd://host:port,host:port/prefix?..."` (see `EtcdUrl`),
    or a store, which is then the caller's: it is given as it is, and is not closed. Such a store brings its own limits.

    Raises `StoreUrlInvalid` for another URL, and what opening the store raises: an etcd that does not answer is
    `StoreUnavailable` within the caller's deadline, or the URL's `timeout`. Leaving the block closes what was opened,
    and changes nothing that is stored.
    """
    if not isinstance(where, str):
        if limits is not None:
            raise StoreUrlInvalid(where.uid, "limits are given to a store when it is made, not when it is passed on")
        yield where
        return
    async with _made(where, limits) as store:
        yield store


def _made(url: str, limits: StoreLimits | None) -> AbstractAsyncContextManager[CoordinationStore]:
    scheme = url.partition(":")[0]
    if url == EMBEDDED:
        from .memory import MemoryStore

        return MemoryStore() if limits is None else MemoryStore(limits=limits)
    if scheme == "etcd":
        from .etcd import EtcdStore

        return EtcdStore(url) if limits is None else EtcdStore(url, limits=limits)
    shown = url if "@" not in url else f"{scheme}:..."
    raise StoreUrlInvalid(shown, f"a store is {EMBEDDED!r} or begins with 'etcd://'")
