"""Leader election."""

from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import timedelta

import attrs

from lifecycle._util._durations import to_optional_whole_seconds
lazy from leases._keepalive._handle import LeaseHandle
lazy from leases._keepalive._manager import LeaseManager
lazy from leases._store._protocol import CoordinationStore
lazy from leases._watch._hub import WatchHub
lazy from leases._watch._view import PrefixView

from ._claim import Claim
from ._wait_queue import ClaimRecord, contenders, prefix_of
lazy from ._held import HeldClaim


@attrs.frozen
class Leader:
    """A leader's published value and fencing token."""

    value: bytes = attrs.field(repr=False)
    token: int


class Leaders:
    """An async iterator of leader changes, for one reader. Created by `Election.observe`.

    It lags slightly behind the store, and indefinitely while the store is unreachable; see `stale_since`. Compare
    tokens to distinguish an old leader from a new one.
    """

    def __init__(self, view: PrefixView, prefix: str, store: str) -> None:
        self._view: PrefixView = view
        self._prefix: str = prefix
        self._store: str = store
        self._last_returned: Leader | None = None
        self._started: bool = False

    @property
    def current(self) -> Leader | None:
        """The last known leader, or None if there is none. Raises `NewerFormat`."""
        queue = contenders(self._prefix, self._view.items.values())
        if not queue:
            return None
        record = ClaimRecord.of(self._store, self._view.items[queue[0].key])
        return Leader(record.value, queue[0].token)

    @property
    def stale_since(self) -> float | None:
        """The Trio time of the store's last confirmation, or None while in sync."""
        return self._view.stale_since

    def __aiter__(self) -> Leaders:
        return self

    async def __anext__(self) -> Leader | None:
        """Return the current leader on the first call, then wait for the leader or its value to change.

        None means that there is no leader. A slow reader gets only the latest state, and iteration never ends. This is
        a checkpoint, and cancellation loses nothing.
        """
        await self._view.until(lambda _: not self._started or self.current != self._last_returned)
        self._last_returned, self._started = self.current, True
        return self._last_returned


class Election:
    """A leader election. The store admits one leader at a time, each with a higher token than the last.

    `async with election.campaign(value) as leadership` waits until this process is the leader. See `Claim` for the
    arguments, ordering, loss and cleanup.
    """

    def __init__(
        self,
        store: CoordinationStore,
        manager: LeaseManager,
        hub: WatchHub,
        name: str,
        *,
        ttl: int | timedelta | None = None,
    ) -> None:
        ttl = to_optional_whole_seconds(ttl)
        self._claim: Claim = Claim(store, manager, hub, name, ttl=ttl)
        self._store: CoordinationStore = store
        self._manager: LeaseManager = manager
        self._hub: WatchHub = hub
        self._ttl: int | None = ttl

    def __repr__(self) -> str:
        return f"<Election {self.name!r}>"

    @property
    def name(self) -> str:
        """The name of the election, and of its claim."""
        return self._claim.name

    def campaign(self, value: bytes, *, lease: LeaseHandle | None = None) -> AbstractAsyncContextManager[HeldClaim]:
        """Return a context manager that waits to become the leader, yields a `HeldClaim`, and leads until it exits.

        `value`, such as an address, is published while this process leads. The candidacy uses `lease`, or a new lease
        by default. Raises `ClaimLost` if leadership is lost; see `Claim` for the other errors.
        """
        ttl = self._ttl if lease is None else None
        return Claim(self._store, self._manager, self._hub, self.name, ttl=ttl, lease=lease, value=value).hold()

    async def leader(self) -> Leader | None:
        """Read the current leader, or None, from the store. Raises `NewerFormat` or another store error."""
        holder = await self._claim.holder()
        return None if holder is None else Leader(holder.value, holder.token)

    @asynccontextmanager
    async def observe(self) -> AsyncGenerator[Leaders]:
        """Yield a `Leaders` iterator after an initial read of the store. See `WatchHub.view` for errors."""
        prefix = prefix_of(self.name)
        async with self._hub.view(prefix) as view:
            yield Leaders(view, prefix, self._store.uid)

    async def unseat(self, token: int) -> bool:
        """Evict the leader or candidate with this token; see `Claim.unseat`."""
        return await self._claim.unseat(token)
