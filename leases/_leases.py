"""The `Leases` facade and `open_leases`."""

from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import timedelta

from lifecycle._util._background import running
from lifecycle._util._event_loop import require_trio

from ._claims._claim import Claim, Mutex
from ._claims._election import Election
from ._ids._allocator import IdAllocator
from ._keepalive._manager import LeaseManager
from ._membership._members import Members, members
from ._membership._membership import Membership, join
from ._open import open_store
from ._store._values import NO_LEASE, StoreLimits
from ._watch._hub import WatchHub
lazy from ._ids._cache import BlockCache
lazy from ._keepalive._handle import LeaseHandle
lazy from ._keepalive._settings import KeepaliveSettings
lazy from ._membership._member import MemberInfo
lazy from ._store._protocol import CoordinationStore


class Leases:
    """A facade for leases, locks, elections, membership and IDs on one store. Usually created by `open_leases`.

    `store`, `manager` and `hub` expose the components. If you construct it directly, omitted components are created,
    and you must run the manager and the hub.

    Example::

        async with open_leases("embedded:") as leases:
            async with leases.claim("nightly-report") as first:
                pass  # No other process holds this lock now.
            async with leases.claim("nightly-report") as second:
                assert second.token > first.token  # Fencing tokens only increase.
    """

    def __init__(
        self, store: CoordinationStore, manager: LeaseManager | None = None, hub: WatchHub | None = None
    ) -> None:
        self.store: CoordinationStore = store
        self.manager: LeaseManager = LeaseManager() if manager is None else manager
        self.hub: WatchHub = WatchHub(store) if hub is None else hub

    async def grant(self, ttl: int | timedelta, *, label: str = "") -> LeaseHandle:
        """Create a lease of `ttl` seconds and return its handle; see `LeaseManager.grant`."""
        return await self.manager.grant(self.store, ttl, label=label)

    async def register(
        self, lease_id: int, ttl: int | timedelta, *, probe: bool = True, label: str = ""
    ) -> LeaseHandle:
        """Return a handle that keeps an existing lease alive; see `LeaseManager.register`."""
        return await self.manager.register(lease_id, ttl, self.store, probe=probe, label=label)

    def claim(
        self, name: str, *, ttl: int | timedelta | None = None, lease: LeaseHandle | None = None, value: bytes = b""
    ) -> Claim:
        """Create a distributed lock with a fencing token; see `Claim`."""
        return Claim(self.store, self.manager, self.hub, name, ttl=ttl, lease=lease, value=value)

    def mutex(self, name: str, *, ttl: int | timedelta | None = None) -> Mutex:
        """Create a distributed lock that tasks can share; see `Mutex`."""
        return Mutex(self.store, self.manager, self.hub, name, ttl=ttl)

    def election(self, name: str, *, ttl: int | timedelta | None = None) -> Election:
        """Create a leader election; see `Election`."""
        return Election(self.store, self.manager, self.hub, name, ttl=ttl)

    def ids(
        self, name: str, *, lease: int = NO_LEASE, block: int = 32, start: int = 1, cache: BlockCache | None = None
    ) -> IdAllocator:
        """Create an allocator of unique IDs; see `IdAllocator`."""
        return IdAllocator(self.store, name, lease=lease, block=block, start=start, cache=cache)

    def join(
        self,
        info: MemberInfo,
        *,
        cluster: str = "default",
        ttl: int | timedelta | None = None,
        lease: LeaseHandle | None = None,
    ) -> AbstractAsyncContextManager[Membership]:
        """Join a cluster for the duration of an `async with` block; see `join`."""
        return join(self.store, self.manager, self.hub, cluster, info, ttl=ttl, lease=lease)

    def members(self, cluster: str = "default") -> AbstractAsyncContextManager[Members]:
        """Open a live view of a cluster's members; see `members`."""
        return members(self.hub, cluster)


@asynccontextmanager
async def open_leases(
    where: str | CoordinationStore,
    *,
    limits: StoreLimits | None = None,
    keepalive: KeepaliveSettings | None = None,
    name: str = "leases",
) -> AsyncGenerator[Leases]:
    """Open a store (see `open_store`) and run a lease manager and a watch hub until the block exits.

    `keepalive` and `name` configure the manager. Exceptions from the body propagate unchanged. On exit, remaining
    handles are lost with reason *unkept*, and their keys expire after the TTL. To run the components under a supervisor
    instead, use `actors.keepalive`.

    Example::

        async with open_leases("sqlite:leases.db") as leases:
            lease = await leases.grant(ttl=10)  # It is renewed in the background.
            await leases.store.put("workers/a", b"ready", lease=lease.lease_id)
            assert await leases.store.count("workers/") == 1
    """
    require_trio("open_leases")
    async with open_store(where, limits=limits) as store:
        manager = LeaseManager(name=name) if keepalive is None else LeaseManager(settings=keepalive, name=name)
        hub = WatchHub(store)
        try:
            async with running(manager.run, hub.run):
                yield Leases(store, manager, hub)
        finally:
            manager.close()  # Close last: a `run` that has not started yet would raise ManagerClosed.
