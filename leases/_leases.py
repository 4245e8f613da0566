"""The whole of it in one block: a store, its lease manager and its watch hub, running."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from lifecycle._util._background import running

from ._claims._claim import Claim
from ._claims._election import Election
from ._claims._mutex import Mutex
from ._ids._allocator import IdAllocator
from ._keepalive._manager import LeaseManager
from ._membership._members import members
from ._membership._membership import join
from ._open import open_store
from ._store._values import NO_LEASE
from ._watch._hub import WatchHub

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator
    from contextlib import AbstractAsyncContextManager

    from ._ids._cache import BlockCache
    from ._keepalive._handle import LeaseHandle
    from ._keepalive._settings import KeepaliveSettings
    from ._membership._member import MemberInfo
    from ._membership._members import Members
    from ._membership._membership import Membership
    from ._store._protocol import CoordinationStore
    from ._store._values import StoreLimits


class Leases:
    """What `open_leases` gives: everything of this package on one store, without naming its parts each time.

    The parts are there for those who compose them: `store`, `manager` (keeps leases alive), `hub` (watches). Those that
    are not given are made, and have to be run like others.
    """

    def __init__(
        self, store: CoordinationStore, manager: LeaseManager | None = None, hub: WatchHub | None = None
    ) -> None:
        self.store: CoordinationStore = store
        self.manager: LeaseManager = LeaseManager() if manager is None else manager
        self.hub: WatchHub = WatchHub(store) if hub is None else hub

    async def grant(self, ttl: int, *, label: str = "") -> LeaseHandle:
        """A new lease of so many seconds, kept alive while its handle is held; see `LeaseManager.grant`."""
        return await self.manager.grant(self.store, ttl, label=label)

    async def register(self, lease_id: int, ttl: int, *, probe: bool = True, label: str = "") -> LeaseHandle:
        """Contribute to a lease that somebody granted; see `LeaseManager.register`."""
        return await self.manager.register(lease_id, ttl, self.store, probe=probe, label=label)

    def claim(
        self, name: str, *, ttl: int | None = None, lease: LeaseHandle | None = None, value: bytes = b""
    ) -> Claim:
        """An exclusive, fenced claim on a name; see `Claim`."""
        return Claim(self.store, self.manager, self.hub, name, ttl=ttl, lease=lease, value=value)

    def mutex(self, name: str, *, ttl: int | None = None) -> Mutex:
        """A lock across processes; see `Mutex`."""
        return Mutex(self.store, self.manager, self.hub, name, ttl=ttl)

    def election(self, name: str, *, ttl: int | None = None) -> Election:
        """The election of a leader; see `Election`."""
        return Election(self.store, self.manager, self.hub, name, ttl=ttl)

    def ids(
        self, name: str, *, lease: int = NO_LEASE, block: int = 32, start: int = 1, cache: BlockCache | None = None
    ) -> IdAllocator:
        """Numbers that are given once; see `IdAllocator`."""
        return IdAllocator(self.store, name, lease=lease, block=block, start=start, cache=cache)

    def join(
        self, info: MemberInfo, *, cluster: str = "default", ttl: int | None = None, lease: LeaseHandle | None = None
    ) -> AbstractAsyncContextManager[Membership]:
        """Be a member of a cluster for the length of a block; see `join`."""
        return join(self.store, self.manager, self.hub, cluster, info, ttl=ttl, lease=lease)

    def members(self, cluster: str = "default") -> AbstractAsyncContextManager[Members]:
        """The members of a cluster, live, for the length of a block; see `members`."""
        return members(self.hub, cluster)


@asynccontextmanager
async def open_leases(
    where: str | CoordinationStore,
    *,
    limits: StoreLimits | None = None,
    keepalive: KeepaliveSettings | None = None,
    name: str = "leases",
) -> AsyncGenerator[Leases, None]:
    """Open a store (see `open_store`) and keep its leases and watches running for the length of a block.

    The block leaves with what its body raised. When it ends, nothing is kept alive any more: handles that are still
    held are lost, with reason *unkept*, and what they covered goes by its TTL. In a tree of actors the same parts are
    run by `actors.keepalive`.
    """
    async with open_store(where, limits=limits) as store:
        manager = LeaseManager(name=name) if keepalive is None else LeaseManager(settings=keepalive, name=name)
        hub = WatchHub(store)
        try:
            async with running(manager.run, hub.run):
                yield Leases(store, manager, hub)
        finally:
            manager.close()  # not before: a `run` that had no turn yet would refuse to begin
