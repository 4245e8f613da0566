"""The automatic cluster of the processes that share a SQLite file."""

from __future__ import annotations

import secrets
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Final

from leases import NO_LEASE, Compare, Get, KeyValue, Leases, Put, open_store
from lifecycle._util._environment import id_random

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from actors.node import Cluster

TTL: Final = 5
"""Seconds until the partitions of a dead process fail over."""

TOKEN_KEY: Final = "entities-token"


@asynccontextmanager
async def open_local_cluster(url: str, store_id: str) -> AsyncGenerator[Cluster, None]:
    """Yield a cluster on loopback that is not running yet. Only those who can read the store at `url` can join it."""
    from actors.node import Cluster, Node, NodeSettings  # Slow to import, and not needed for other stores.

    async with open_store(url) as store:
        token = secrets.token_bytes(32)
        put = Put(TOKEN_KEY, token, lease=NO_LEASE)
        (existing,) = (await store.transact([Compare.absent(TOKEN_KEY)], [put], [Get(TOKEN_KEY)])).answers
        if isinstance(existing, KeyValue):
            token = existing.value
        name = f"entities-{id_random().randbytes(6).hex()}"
        node = Node(NodeSettings(name, listen=["tcp://127.0.0.1:0"], token=token, cluster=f"entities-{store_id}"))
        node.is_internal_ = True
        yield Cluster(node, Leases(store), ttl=TTL)
