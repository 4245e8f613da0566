"""The election of a leader."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import attrs

from ._claim import Claim
from ._record import ClaimRecord
from ._wait_queue import places, prefix_of

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    import trio

    from leases._keepalive._handle import LeaseHandle
    from leases._keepalive._manager import LeaseManager
    from leases._store._protocol import CoordinationStore
    from leases._store._transaction import Compare
    from leases._watch._hub import WatchHub
    from leases._watch._view import PrefixView

    from ._held import HeldClaim


@attrs.frozen
class Leader:
    """Who leads: the value that it has proclaimed, and its fencing token."""

    value: bytes = attrs.field(repr=False)
    token: int


class Leadership:
    """An office, held for the length of a block. Made by `Election.campaign`."""

    def __init__(self, held: HeldClaim) -> None:
        self._held: HeldClaim = held

    def __repr__(self) -> str:
        return f"<Leadership of {self._held.name!r} with token {self.token}>"

    @property
    def token(self) -> int:
        """The fencing token; see `HeldClaim.token`."""
        return self._held.token

    @property
    def lost(self) -> trio.Event:
        """Set when the leadership is lost, or may be; see `HeldClaim.lost`."""
        return self._held.lost

    def check(self) -> None:
        """Raise ClaimLost or NotHolding if this process leads no more; see `HeldClaim.check`. No checkpoint."""
        self._held.check()

    def compare(self) -> Compare:
        """What a transaction compares, to be refused once the leadership is lost; see `HeldClaim.compare`."""
        return self._held.compare()

    async def proclaim(self, value: bytes) -> None:
        """Let all see another value; refused once the leadership is lost. Raises as `HeldClaim.publish` does."""
        await self._held.publish(value)

    async def resign(self) -> None:
        """Give the leadership up before the block ends, which goes on; see `HeldClaim.release`."""
        await self._held.release()


class Leaders:
    """Who leads, as it changes. Made by `Election.observe`; for one reader.

    It shows what the store has told, which is a little late, and while the store cannot be reached, late without bound:
    `stale_since` says so. The token tells an old leader from a new one.
    """

    def __init__(self, view: PrefixView, prefix: str, store: str) -> None:
        self._view: PrefixView = view
        self._prefix: str = prefix
        self._store: str = store
        self._given: Leader | None = None
        self._begun: bool = False

    @property
    def current(self) -> Leader | None:
        """Who leads, by what is known now; None if nobody does. Raises NewerFormat."""
        queue = places(self._prefix, self._view.items.values())
        if not queue:
            return None
        record = ClaimRecord.of(self._store, self._view.items[queue[0].key])
        return Leader(record.value, queue[0].token)

    @property
    def stale_since(self) -> float | None:
        """None while the store is followed; else the time (of Trio's clock) at which it was heard last."""
        return self._view.stale_since

    def __aiter__(self) -> Leaders:
        return self

    async def __anext__(self) -> Leader | None:
        """The current leader at first, and then each time another: another leader, another value, or None. A slow
        reader gets the latest, and not all. A checkpoint; cancellation loses nothing. Never ends."""
        await self._view.until(lambda _: not self._begun or self.current != self._given)
        self._given, self._begun = self.current, True
        return self._given


class Election:
    """Candidates for one office: at most one leads at a time, by the store's word, and each has a higher token than the
    one before.

    `async with election.campaign(value) as leadership` waits until this process leads. An election is a claim with a
    value: all that `Claim` says of order, loss and the end of a block holds here.
    """

    def __init__(
        self, store: CoordinationStore, manager: LeaseManager, hub: WatchHub, name: str, *, ttl: int | None = None
    ) -> None:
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

    @asynccontextmanager
    async def campaign(self, value: bytes, *, lease: LeaseHandle | None = None) -> AsyncGenerator[Leadership, None]:
        """Stand for the office, and lead for the length of a block. `value`, an address perhaps, is seen by all while
        this process leads. The candidacy is bound to a lease of its own, or to `lease`; see `Claim`.

        Raises what a block of `Claim` raises: ClaimLost above all.
        """
        ttl = self._ttl if lease is None else None
        claim = Claim(self._store, self._manager, self._hub, self.name, ttl=ttl, lease=lease, value=value)
        async with claim as held:
            yield Leadership(held)

    async def leader(self) -> Leader | None:
        """Who leads at the moment of the answer, or None. Raises what the store raises, and NewerFormat."""
        holder = await self._claim.holder()
        return None if holder is None else Leader(holder.value, holder.token)

    @asynccontextmanager
    async def observe(self) -> AsyncGenerator[Leaders, None]:
        """Follow who leads: `async with election.observe() as leaders`, `async for leader in leaders`. Entered when the
        store has been read once; see `WatchHub.view` for what it raises."""
        prefix = prefix_of(self.name)
        async with self._hub.view(prefix) as view:
            yield Leaders(view, prefix, self._store.uid)

    async def unseat(self, token: int) -> bool:
        """End the leadership of whoever has this token; see `Claim.unseat`."""
        return await self._claim.unseat(token)
