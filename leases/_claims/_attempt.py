"""The store operations of one contender: join the wait queue, wait, publish and leave."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

import trio

from leases._errors import (
    ClaimLost,
    ClaimRefused,
    HoldingError,
    LeaseNotFound,
    LeasesError,
    NotHolding,
    OutcomeUnknown,
    StoreBusy,
    StoreFull,
    StoreUnavailable,
)
from leases._store._base import listed
from leases._store._transaction import Compare, Delete, Get, List, Put
from leases._store._values import KeyValue
from lifecycle._util._backoff import backoff_delay

from ._record import ClaimRecord
from ._wait_queue import Behind, ClaimOrder, First, Gone, Standing, Unseen, key_of, places, prefix_of

if TYPE_CHECKING:
    from collections import deque

    from leases._keepalive._cleanup import CleanupQueue
    from leases._keepalive._handle import LeaseHandle
    from leases._store._protocol import CoordinationStore
    from leases._store._transaction import Answer
    from leases._watch._hub import WatchHub
    from leases._watch._view import PrefixView
    from lifecycle._util._rate_limited_log import RateLimitedLog

    from ._wait_queue import LossReason, Place

LEAVE_WITHIN = 1.0
"""Timeout in seconds for deleting a claim's key and revoking its lease."""

_PATIENCE = (0.05, 1.0)
"""Initial and maximum retry delay, in seconds."""


class Attempt:
    """One attempt to acquire and hold a claim.

    The caller runs `enter`, then `wait_until_first` concurrently with `follow`, and always finishes with `leave`.
    `scope` is canceled when the queue entry is lost. Setting `leaving` marks a deliberate release, after which no loss
    is reported.
    """

    def __init__(
        self,
        store: CoordinationStore,
        hub: WatchHub,
        name: str,
        lease: LeaseHandle,
        *,
        value: bytes,
        left: deque[bytes],
        log: RateLimitedLog,
    ) -> None:
        self.name: str = name
        self.key: str = key_of(name, lease.lease_id)
        self.token: int = 0
        self.lost: trio.Event = trio.Event()
        self.reason: LossReason | None = None
        self.scope: trio.CancelScope = trio.CancelScope()
        self.leaving: bool = False
        self._cause: Exception | None = None
        self._store: CoordinationStore = store
        self._hub: WatchHub = hub
        self._lease: LeaseHandle = lease
        self._record: ClaimRecord = ClaimRecord.new(value)
        self._left: deque[bytes] = left
        self._log: RateLimitedLog = log
        self._open: int = 0  # Create requests that may still take effect.
        self._full: bool = False  # The last create raised StoreFull: it either took effect already or never will.
        self._prefix: str = prefix_of(name)
        self._written: int = 0
        self._writing: trio.Lock = trio.Lock()
        self._order: ClaimOrder = ClaimOrder(self._prefix, self.key, lease.lease_id, 0)
        self._moved: trio.Event = trio.Event()
        self._standing: Standing = Unseen()
        self._failure: Exception | None = None
        self._random: Random = Random(self._record.mark)

    # Loss detection

    def lose(self, reason: LossReason, cause: Exception | None = None) -> None:
        """Mark the claim as lost and cancel its scope. Only the first reason is recorded."""
        if self.reason is None and not self.leaving:
            self.reason, self._cause = reason, cause
            self.lost.set()
            self.scope.cancel()

    def look_at_lease(self) -> None:
        """Mark the claim as lost if its lease is lost or past its deadline."""
        if self.reason is None and not self.leaving:
            try:
                self._lease.check()
            except HoldingError as exc:
                self.lose("lease", exc)

    def check(self) -> None:
        """Raise ClaimLost if the claim or its lease is lost, or NotHolding after a release."""
        self.look_at_lease()
        if self.reason is not None:
            raise ClaimLost(self.name, self.token, self.reason) from self._cause
        if self.leaving:
            raise NotHolding(self.name, self.token)

    def remaining(self) -> float:
        """Return the seconds until the lease deadline, or 0 if the claim is no longer held."""
        return 0.0 if self.leaving or self.reason is not None else self._lease.remaining()

    # Joining the queue

    async def enter(self) -> bool:
        """Create the contender's key and return whether the queue was empty.

        An unknown outcome is retried: the nonce identifies a key that an earlier request created. Raises ClaimLost,
        ClaimRefused or a store error.
        """
        tries = 0
        while True:
            self.check()
            try:
                first = await self._write()
            except OutcomeUnknown:
                pass
            except (StoreUnavailable, StoreBusy):
                if not self._open:
                    raise
            except LeaseNotFound as exc:
                self.lose("lease", exc)
                self.check()
            else:
                if first is not None:
                    return first
            tries += 1
            await self._pause(tries)

    async def _write(self) -> bool | None:
        put = Put(self.key, self._record.pack(), lease=self._lease.lease_id)
        self._open += 1
        try:
            result = await self._store.transact(
                [Compare.absent(self.key)], [List(self._prefix, limit=1, keys_only=True), put], [Get(self.key)]
            )
        except OutcomeUnknown:
            raise
        except StoreFull:  # The write that hit the quota may have been applied.
            self._full = True
            raise
        except LeasesError:
            self._open -= 1
            raise
        self._open -= 1
        if result.succeeded:
            self._placed(result.revision, result.revision)
            return listed(result.answers[0]).count == 0
        return await self._read_back(result.answers[0])

    async def _read_back(self, item: Answer) -> bool | None:
        if not isinstance(item, KeyValue):
            return None
        mark = ClaimRecord.of(self._store.uid, item).mark
        if mark == self._record.mark:
            self._open -= 1
            self._placed(item.create_revision, item.mod_revision)
            return False
        if mark not in self._left:
            raise ClaimRefused(
                self.name,
                f"lease {self._lease.lease_id} is already in the wait queue with token {item.create_revision}; a "
                "lease can queue only once, so wait for the other claim to end or use a separate lease",
            )
        await self._store.delete(self.key, created_at=item.create_revision)
        return None

    def _placed(self, token: int, written: int) -> None:
        self.token, self._written = token, written
        self._order = ClaimOrder(self._prefix, self.key, self._lease.lease_id, token)

    # Waiting

    async def follow(self) -> None:
        """Watch the queue and track this contender's position until its key is gone."""
        try:
            async with self._hub.view(self._prefix) as view:
                while True:
                    self._stand(self._order.look(view.items, view.revision))
                    if isinstance(self._standing, Gone):
                        return
                    await self._stirred(view)
        except LeasesError as exc:
            self._failure = exc
            self._stand(self._standing)
            self._log.warning(
                "follow",
                "Cannot watch the wait queue of claim %r, so the holder will not notice if it is unseated: %s",
                self.name,
                exc,
                token=self.token,
                error=type(exc).__name__,
            )

    async def _stirred(self, view: PrefixView) -> None:
        """Wait for a change that affects this contender. Filtering in the listener avoids a thundering herd."""
        stirred = trio.Event()

        def changed(_changes: object, _resynced: object) -> None:
            if self._order.stirred(view.items, view.revision):
                stirred.set()

        take_back = view.on_change(changed)
        try:
            await stirred.wait()
        finally:
            take_back()

    def _stand(self, standing: Standing) -> None:
        self._standing = standing
        self._moved.set()
        self._moved = trio.Event()
        if isinstance(standing, Gone):
            self.lose(standing.reason)

    async def turn(self) -> None:
        """Wait until the store confirms that this contender is first.

        Confirmation takes one call. The next contender in line also polls once per TTL, in case the watch missed an
        event. Raises ClaimLost or a store error.
        """
        tries = 0
        while True:
            self.check()
            if self._failure is not None:
                raise self._failure
            moved, standing = self._moved, self._standing
            if isinstance(standing, First):
                if await self._confirmed():
                    return
                tries += 1
                await self._pause(tries)
                continue
            is_next = isinstance(standing, Behind) and standing.ahead == 1
            with trio.move_on_after(self._lease.ttl if is_next else float("inf")) as waited:
                await moved.wait()
            if waited.cancelled_caught and await self._confirmed():
                return

    async def _confirmed(self) -> bool:
        try:
            return await self.confirm() is None
        except (StoreUnavailable, StoreBusy, OutcomeUnknown):
            return False

    async def confirm(self) -> Place | None:
        """Read the queue and return the holder, or None if it is this contender. Raises ClaimLost or a store error."""
        result = await self._store.transact(
            [Compare.created_at(self.key, self.token)], [List(self._prefix, keys_only=True)]
        )
        if not result.succeeded:
            self.lose("unseated")
            self.check()
        queue = places(self._prefix, listed(result.answers[0]).items)
        mine = next(place for place in queue if place.key == self.key)
        if mine.lease != self._lease.lease_id:
            self.lose("rebound")
        self.check()
        return None if queue[0] is mine else queue[0]

    async def _pause(self, tries: int) -> None:
        await trio.sleep(backoff_delay(tries + 1, *_PATIENCE) * self._random.uniform(0.5, 1.0))

    # Holding the claim

    async def write(self, value: bytes) -> None:
        """Replace the published value if this contender still owns the key.

        Raises ClaimLost or a store error. The revision guard keeps a delayed earlier write from overwriting this one.
        """
        async with self._writing:
            self.check()
            record = ClaimRecord(self._record.mark, value)
            compares = [Compare.created_at(self.key, self.token), Compare.leased_by(self.key, self._lease.lease_id)]
            put = Put(self.key, record.pack(), lease=self._lease.lease_id)
            while True:
                guard = Compare.unmodified(self.key, self._written)
                result = await self._store.transact([*compares, guard], [put], [Get(self.key)])
                if result.succeeded:
                    self._written = result.revision
                    return
                item = result.answers[0]
                if not isinstance(item, KeyValue) or item.create_revision != self.token:
                    self.lose("unseated")
                elif item.lease != self._lease.lease_id:
                    self.lose("rebound")
                self.check()
                assert isinstance(item, KeyValue)
                self._written = item.mod_revision

    # Cleanup

    async def leave(self) -> str:
        """Try once to delete this contender's key. Return why it may remain, or an empty string on success."""
        if not self.token and not self._open:
            return ""
        mark = self._record.mark
        self._left.append(mark)
        mine = Compare.value_is(self.key, self._record.pack())
        if self.token:
            mine = Compare.created_at(self.key, self.token)
        try:
            result = await self._store.transact([mine], [Delete(self.key)])
        except LeasesError as exc:
            return str(exc)
        if (result.succeeded or self._full) and not self.token:
            self._open -= 1
        if self._open:
            return "the request to create it got no reply and may still take effect"
        if mark in self._left:
            self._left.remove(mark)
        return ""

    def leave_to(self, leftovers: CleanupQueue) -> None:
        """Schedule background deletion after a failed `leave`, including for a key that appears late."""
        if self.token:
            leftovers.delete(self._store, Compare.created_at(self.key, self.token))
        if self._open:
            leftovers.delete(self._store, Compare.value_is(self.key, self._record.pack()), late=True)
