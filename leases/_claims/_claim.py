"""Claims: exclusive, bound to a lease, waited for in order, and fenced by a token."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import attrs
import trio

from leases._errors import ClaimLost, ClaimRefused, ClaimTaken, HoldingError, LeaseNotFound, LeasesError
from leases._store._validation import check_key, check_ttl, check_value, clamp_ttl
from lifecycle._util._rate_limited_log import RateLimitedLog

from ._attempt import LEAVE_WITHIN, Attempt
from ._held import HeldClaim
from ._record import ClaimRecord
from ._wait_queue import key_of, places, prefix_of

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator
    from contextlib import AbstractAsyncContextManager
    from types import TracebackType

    from leases._keepalive._handle import LeaseHandle
    from leases._keepalive._manager import LeaseManager
    from leases._store._protocol import CoordinationStore
    from leases._watch._hub import WatchHub

CLAIM_TTL = 15
"""Seconds: the TTL of a claim that is given neither a TTL nor a lease; or the store's least, if that is more."""


@attrs.frozen
class ClaimHolder:
    """Who holds a claim: its fencing token, the lease its key is bound to, and the value that it has published."""

    token: int
    lease_id: int
    value: bytes = attrs.field(repr=False)


class Claim:
    """The wish to be the only holder of a name. `async with claim as held` waits for its turn and holds it.

    Each block queues under a lease of its own, of `ttl` seconds, which ends with it; or under the lease of the handle
    `lease`, which lives on: the claim contributes to it while it lasts, and the handle stays the caller's. `value` is
    shown to others by `holder`. `manager` and `hub` must run. A claim, a mutex and an election of one name are the same
    claim. A name may have slashes inside.

    A waiter is served in the order of arrival, by one watch; a call to the store is made only by the one whose turn it
    is. The block is entered when the store has confirmed that nobody is before it, and the lease still stands.

    When the claim is lost, the body of the block is cancelled, and ClaimLost leaves the block. That is before anybody
    else can have it, except when somebody deletes the key (`unseat`), when the store ends the lease early, or when this
    process was stopped: then `HeldClaim.compare` fences what it writes, and `HeldClaim.check` says so when it goes on.

    The end of the block deletes the key in one pass of at most a second, which is not cancelled. A failure is logged as
    one warning that names the key; it goes with its lease. Cancelled while it waits, a contender leaves the queue so.

    Raises ClaimRefused, TtlRefused, ValueTooLarge and KeyRefused for what cannot be.
    """

    def __init__(
        self,
        store: CoordinationStore,
        manager: LeaseManager,
        hub: WatchHub,
        name: str,
        *,
        ttl: int | None = None,
        lease: LeaseHandle | None = None,
        value: bytes = b"",
    ) -> None:
        _check_name(name, store)
        if lease is not None and ttl is not None:
            raise ClaimRefused(name, "pass either `lease` or `ttl`, not both")
        if lease is not None and lease.backend != store.uid:
            raise ClaimRefused(name, f"the lease belongs to {lease.backend}, but the claim is stored in {store.uid}")
        if ttl is not None:
            check_ttl(ttl, store.limits)
        self._store: CoordinationStore = store
        self._manager: LeaseManager = manager
        self._hub: WatchHub = hub
        self._name: str = name
        self._ttl: int = clamp_ttl(CLAIM_TTL, store.limits) if ttl is None else ttl
        self._lease: LeaseHandle | None = lease
        self._value: bytes = b""
        self._log: RateLimitedLog = RateLimitedLog("tenure.leases.claim", claim=name)
        self._block: AbstractAsyncContextManager[HeldClaim] | None = None
        self.value = value

    def __repr__(self) -> str:
        return f"<Claim on {self._name!r} in {self._store.uid}>"

    @property
    def name(self) -> str:
        """What is claimed."""
        return self._name

    @property
    def value(self) -> bytes:
        """What blocks that begin later show to others. Raises ValueTooLarge if it is set to what the store would not
        take."""
        return self._value

    @value.setter
    def value(self, value: bytes) -> None:
        check_value(key_of(self._name, 0), value, self._store.limits)
        self._value = value

    # ---------------------------------------------------------------- holding

    async def __aenter__(self) -> HeldClaim:
        if self._block is not None:
            raise ClaimRefused(
                self._name, "this Claim is already in use as a context manager; use `hold()` for concurrent blocks"
            )
        self._block = self.hold()
        try:
            return await self._block.__aenter__()
        except BaseException:
            self._block = None
            raise

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool | None:
        block, self._block = self._block, None
        assert block is not None
        return await block.__aexit__(kind, error, trace)  # noqa: ASYNC102 (the body's end; see _leave)

    def hold(self) -> AbstractAsyncContextManager[HeldClaim]:
        """The block of `async with claim`, as often as is wanted: each is a contender of its own."""
        return self._contend(wait=True)

    def try_hold(self) -> AbstractAsyncContextManager[HeldClaim]:
        """The same without waiting: raises ClaimTaken, which says who holds it, and leaves nothing in the queue."""
        return self._contend(wait=False)

    @asynccontextmanager
    async def _contend(self, *, wait: bool) -> AsyncGenerator[HeldClaim, None]:
        if not wait and (holder := await self.holder()) is not None:
            raise ClaimTaken(self._name, holder.token, holder.lease_id, holder.value)
        lease = await self._contribute()
        left = self._manager.leftovers.marks
        attempt = Attempt(self._store, self._hub, self._name, lease, value=self._value, left=left, log=self._log)
        take_back = lease.on_lost(attempt.look_at_lease)

        async def give_up() -> None:
            take_back()
            await self._leave(attempt, lease)

        failure: BaseException | None = None
        try:
            async with trio.open_nursery() as nursery:
                try:
                    with attempt.scope:
                        held = HeldClaim(attempt, give_up)
                        await self._acquire(attempt, nursery, wait=wait)
                        yield held
                        if not attempt.leaving:
                            attempt.check()
                except BaseException as exc:  # noqa: ASYNC103 (raised below, without the nursery's wrapping)
                    failure = exc
                nursery.cancel_scope.shield = True  # only the follower is left, and it ends at once
                nursery.cancel_scope.cancel()
            if failure is None and attempt.reason is not None:
                attempt.check()  # raises what the scope has swallowed
        finally:
            await give_up()  # noqa: ASYNC102 (shielded, and short)
        if failure is not None:
            raise failure

    async def _contribute(self) -> LeaseHandle:
        """A handle of the claim's own, so that the lease is kept for as long as the claim is held."""
        label, given = f"claim {self._name}", self._lease
        if given is None:
            return await self._manager.grant(self._store, self._ttl, label=label)
        try:
            given.check()
            return await self._manager.register(given.lease_id, given.ttl, self._store, label=label)
        except (HoldingError, LeaseNotFound) as exc:
            raise ClaimLost(self._name, 0, "lease") from exc

    async def _acquire(self, attempt: Attempt, nursery: trio.Nursery, *, wait: bool) -> None:
        first = await attempt.enter()
        nursery.start_soon(attempt.follow)
        if first:
            pass
        elif wait:
            await attempt.turn()
        elif (before := await attempt.confirm()) is not None:
            item = await self._store.get(before.key)
            value = b"" if item is None else ClaimRecord.of(self._store.uid, item).value
            raise ClaimTaken(self._name, before.token, before.lease, value)
        attempt.check()

    async def _leave(self, attempt: Attempt, lease: LeaseHandle) -> None:
        """One pass over what is mine: the key, and the lease if it was granted for the claim."""
        if attempt.leaving:
            return
        attempt.leaving = True
        granted = self._lease is None
        problem = ""
        if not granted or attempt.reason != "lease":  # else the key went with the lease, or goes with it soon
            problem = f"no reply within {LEAVE_WITHIN:g} s"
            with trio.move_on_after(LEAVE_WITHIN, shield=True):
                problem = await attempt.leave()
                if granted and await self._revoked(lease):
                    problem = ""
        lease.release()
        if problem:
            if not granted:  # its lease may be kept for ever, and nobody else could have the claim
                attempt.leave_to(self._manager.leftovers)
            self._log.warning(
                "leave",
                "Could not delete claim key %r from %s; it may remain until its lease expires: %s",
                attempt.key,
                self._store.uid,
                problem,
                key=attempt.key,
                lease=lease.lease_id,
                token=attempt.token,
            )

    async def _revoked(self, lease: LeaseHandle) -> bool:
        lease.release()  # or its next renewal would find it gone, and say that it was lost
        try:
            await self._store.revoke(lease.lease_id)
        except LeaseNotFound:
            return True
        except LeasesError:
            return False
        return True

    # ---------------------------------------------------------------- for others

    async def holder(self) -> ClaimHolder | None:
        """Who holds the claim now, or None. Queues for nothing. Raises what the store raises, and NewerFormat."""
        while True:
            page = await self._store.range(prefix_of(self._name), keys_only=True)
            queue = places(prefix_of(self._name), page.items)
            if not queue:
                return None
            item = await self._store.get(queue[0].key)
            if item is not None and item.create_revision == queue[0].token:  # else it went in between: ask again
                record = ClaimRecord.of(self._store.uid, item)
                return ClaimHolder(item.create_revision, item.lease, record.value)

    async def unseat(self, token: int) -> bool:
        """End the holding, or the waiting, of whoever has this token: for an operator, and for those who know that the
        holder makes no progress. The next in the queue gets a higher token. Whether it was there.

        The holder's fenced writes are refused from that moment. The holder itself learns of it a little later, when its
        watch tells it: until then, what it does unfenced overlaps with what the next one does.

        Raises what the store raises. After OutcomeUnknown it may be called again: it can only hit this one holder.
        """
        page = await self._store.range(prefix_of(self._name), keys_only=True)
        for place in places(prefix_of(self._name), page.items):
            if place.token == token:
                return await self._store.delete(place.key, created_at=token)
        return False


def _check_name(name: object, store: CoordinationStore) -> None:
    if not isinstance(name, str) or not all(name.split("/")):
        raise ClaimRefused(name, "the name must be a non-empty string without leading, trailing or doubled slashes")
    check_key(key_of(name, 0), store.limits)
