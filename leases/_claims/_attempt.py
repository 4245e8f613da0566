"""The store operations of one contender: join the wait queue, wait, publish and leave."""

from collections import deque
from contextlib import suppress
from random import Random

import trio

from leases._errors import (
    ClaimLost,
    HoldingError,
    LeaseNotFound,
    LeasesError,
    OutcomeUnknown,
    StoreBusy,
    StoreError,
    StoreFull,
    StoreUnavailable,
    invalid_claim,
)
from leases._store._base import listed
from leases._store._transaction import Answer, Compare, Delete, Get, List, Put
from leases._store._values import KeyValue
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._environment import VIRTUAL_PROCESS, new_random
lazy from leases._keepalive._cleanup import CleanupQueue
lazy from leases._keepalive._handle import LeaseHandle
lazy from leases._store._protocol import CoordinationStore
lazy from leases._watch._hub import WatchHub
lazy from leases._watch._view import PrefixView
lazy from lifecycle._util._rate_limited_log import RateLimitedLog

from ._wait_queue import (
    AtHead,
    ClaimLossReason,
    ClaimRecord,
    Contender,
    Evicted,
    NotYetVisible,
    PositionTracker,
    Queued,
    QueuePosition,
    contenders,
    key_of,
    prefix_of,
)

RELEASE_TIMEOUT = 1.0
"""Timeout in seconds for deleting a claim's key and revoking its lease."""

_RETRY_DELAYS = (0.05, 1.0)
"""Initial and maximum retry delay, in seconds."""


class Attempt:
    """One attempt to acquire and hold a claim.

    The caller runs `enter`, then `wait_until_first` concurrently with `follow`, and always finishes with `leave`.
    `scope` is cancelled when the queue entry is lost. Setting `leaving` marks a deliberate release, after which no loss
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
        self.began: float = trio.current_time()
        self.lost: trio.Event = trio.Event()
        self.reason: ClaimLossReason | None = None
        self.scope: trio.CancelScope = trio.CancelScope()
        self.leaving: bool = False
        self._cause: Exception | None = None
        self._store: CoordinationStore = store
        self._hub: WatchHub = hub
        self._lease: LeaseHandle = lease
        self._record: ClaimRecord = ClaimRecord.new(value)
        self._abandoned_nonces: deque[bytes] = left
        self._log: RateLimitedLog = log
        self._unconfirmed_creates: int = 0  # Create requests that may still take effect.
        self._store_full: bool = False  # The last create raised StoreFull: it either took effect already or never will.
        self._prefix: str = prefix_of(name)
        self._mod_revision: int = 0
        self._write_lock: trio.Lock = trio.Lock()
        self._tracker: PositionTracker = PositionTracker(self._prefix, self.key, lease.lease_id, 0)
        self._moved: trio.Event = trio.Event()
        self._position: QueuePosition = NotYetVisible()
        self._view: PrefixView | None = None
        self._failure: Exception | None = None
        # The nonce repeats in a simulation, whose stored replays rely on this seed, but not in other tests.
        self._random: Random = Random(self._record.nonce) if VIRTUAL_PROCESS.get() is None else new_random()

    # Loss detection

    def lose(self, reason: ClaimLossReason, cause: Exception | None = None) -> None:
        """Mark the claim as lost and cancel its scope. Only the first reason is recorded."""
        if self.reason is None and not self.leaving:
            self.reason, self._cause = reason, cause
            self.lost.set()
            self.scope.cancel()

    def check_lease(self) -> None:
        """Mark the claim as lost if its lease is lost or past its deadline."""
        if self.reason is None and not self.leaving:
            try:
                self._lease.check()
            except HoldingError as exc:
                self.lose("lease", exc)

    def check(self) -> None:
        """Raise `ClaimLost` if the claim or its lease is lost, or `HoldingError` after a release."""
        self.check_lease()
        if self.reason is not None:
            raise ClaimLost(self.name, self.token, self.reason) from self._cause
        if self.leaving:
            raise HoldingError(f"Claim {self.name!r} with token {self.token} was already released. Acquire it again.")

    def remaining(self) -> float:
        """Return the seconds until the lease deadline, or 0 if the claim is no longer held."""
        return 0.0 if self.leaving or self.reason is not None else self._lease.remaining()

    # Joining the queue

    async def enter(self) -> bool:
        """Create the contender's key and return whether the queue was empty.

        An unknown outcome is retried: the nonce identifies a key that an earlier request created. Raises `ClaimLost`,
        `LeaseContractViolation` or a store error.
        """
        tries = 0
        while True:
            self.check()
            try:
                first = await self._write()
            except OutcomeUnknown:
                pass
            except StoreUnavailable, StoreBusy:
                if not self._unconfirmed_creates:
                    raise
            except LeaseNotFound as exc:
                self.lose("lease", exc)
                self.check()
            else:
                if first is not None:
                    return first
            tries += 1
            await self._back_off(tries)

    async def _write(self) -> bool | None:
        put = Put(self.key, self._record.pack(), lease=self._lease.lease_id)
        self._unconfirmed_creates += 1
        try:
            result = await self._store.transact(
                [Compare.absent(self.key)], [List(self._prefix, limit=1, keys_only=True), put], [Get(self.key)]
            )
        except OutcomeUnknown:
            raise
        except StoreFull:  # The write that hit the quota may have been applied.
            self._store_full = True
            raise
        except LeasesError:
            self._unconfirmed_creates -= 1
            raise
        self._unconfirmed_creates -= 1
        if result.succeeded:
            self._set_token(result.revision, result.revision)
            return listed(result.answers[0]).count == 0
        return await self._read_back(result.answers[0])

    async def _read_back(self, item: Answer) -> bool | None:
        if not isinstance(item, KeyValue):
            return None
        nonce = ClaimRecord.of(self._store.uid, item).nonce
        if nonce == self._record.nonce:
            self._unconfirmed_creates -= 1
            self._set_token(item.create_revision, item.mod_revision)
            return False
        if nonce not in self._abandoned_nonces:
            raise invalid_claim(
                self.name,
                f"lease {self._lease.lease_id} is already in the wait queue with token {item.create_revision}; a "
                "lease can queue only once, so wait for the other claim to end or use a separate lease",
            )
        await self._store.delete(self.key, created_at=item.create_revision)
        return None

    def _set_token(self, token: int, written: int) -> None:
        self.token, self._mod_revision = token, written
        self._tracker = PositionTracker(self._prefix, self.key, self._lease.lease_id, token)

    # Waiting

    def known_holder(self) -> Contender | None:
        """Return the holder according to the watch, without asking the store. None if it shows no other holder."""
        queue = [] if self._view is None else contenders(self._prefix, self._view.items.values())
        return queue[0] if queue and queue[0].key != self.key else None

    async def follow(self) -> None:
        """Watch the queue and track this contender's position until its key is gone."""
        try:
            async with self._hub.view(self._prefix) as view:
                self._view = view
                while True:
                    self._set_position(self._tracker.update(view.items, view.revision))
                    if isinstance(self._position, Evicted):
                        return
                    is_lagging = isinstance(self._position, NotYetVisible)
                    with trio.move_on_after(self._lease.ttl / 3 if is_lagging else float("inf")) as waited:
                        await self._wait_for_change(view)
                    if waited.cancelled_caught and await self._is_key_gone():
                        self._set_position(Evicted("unseated"))
                        return
        except LeasesError as exc:
            self._failure = exc
            self._set_position(self._position)
            self._log.warning(
                "follow",
                "Cannot watch the wait queue of claim %r, so the holder will not notice if it is unseated: %s",
                self.name,
                exc,
                token=self.token,
                error=type(exc).__name__,
            )

    async def _is_key_gone(self) -> bool:
        """Ask the store about a key that the view never showed. A restore may have removed it without an event."""
        with trio.move_on_after(self._lease.ttl / 3), suppress(StoreError):
            item = await self._store.get(self.key)
            return item is None or item.create_revision != self.token
        return False

    async def _wait_for_change(self, view: PrefixView) -> None:
        """Wait for a change that affects this contender. Filtering in the listener avoids a thundering herd."""
        affected = trio.Event()

        def changed(_changes: object, _resynced: object) -> None:
            if self._tracker.is_affected(view.items, view.revision):
                affected.set()

        unsubscribe = view.on_change(changed)
        try:
            await affected.wait()
        finally:
            unsubscribe()

    def _set_position(self, position: QueuePosition) -> None:
        self._position = position
        self._moved.set()
        self._moved = trio.Event()
        if isinstance(position, Evicted):
            self.lose(position.reason)

    async def wait_until_first(self) -> None:
        """Wait until the store confirms that this contender is first.

        Confirmation takes one call. The next contender in line also polls once per TTL, in case the watch missed an
        event. Raises `ClaimLost` or a store error.
        """
        tries = 0
        while True:
            self.check()
            if self._failure is not None:
                raise self._failure
            moved, position = self._moved, self._position
            if isinstance(position, AtHead):
                if await self._confirmed():
                    return
                tries += 1
                await self._back_off(tries)
                continue
            is_next = isinstance(position, Queued) and position.ahead == 1
            with trio.move_on_after(self._lease.ttl if is_next else float("inf")) as waited:
                await moved.wait()
            if waited.cancelled_caught and await self._confirmed():
                return

    async def _confirmed(self) -> bool:
        try:
            return await self.confirm() is None
        except StoreUnavailable, StoreBusy, OutcomeUnknown:
            return False

    async def confirm(self) -> Contender | None:
        """Read the queue and return the holder, or None if it is this contender.

        Raises `ClaimLost` or a store error.
        """
        # With `keys_only`, etcd 3.7 omits the leases (etcd #22209).
        result = await self._store.transact([Compare.created_at(self.key, self.token)], [List(self._prefix)])
        if not result.succeeded:
            self.lose("unseated")
            self.check()
        queue = contenders(self._prefix, listed(result.answers[0]).items)
        mine = next(contender for contender in queue if contender.key == self.key)
        if mine.lease != self._lease.lease_id:
            self.lose("rebound")
        self.check()
        return None if queue[0] is mine else queue[0]

    async def _back_off(self, tries: int) -> None:
        await trio.sleep(backoff_delay(tries + 1, *_RETRY_DELAYS) * self._random.uniform(0.5, 1.0))

    # Holding the claim

    async def write(self, value: bytes) -> None:
        """Replace the published value if this contender still owns the key.

        Raises `ClaimLost` or a store error. The revision guard keeps a delayed earlier write from overwriting this one.
        """
        async with self._write_lock:
            self.check()
            record = ClaimRecord(self._record.nonce, value)
            compares = [Compare.created_at(self.key, self.token), Compare.leased_by(self.key, self._lease.lease_id)]
            put = Put(self.key, record.pack(), lease=self._lease.lease_id)
            while True:
                guard = Compare.unmodified(self.key, self._mod_revision)
                result = await self._store.transact([*compares, guard], [put], [Get(self.key)])
                if result.succeeded:
                    self._mod_revision = result.revision
                    return
                item = result.answers[0]
                if not isinstance(item, KeyValue) or item.create_revision != self.token:
                    self.lose("unseated")
                elif item.lease != self._lease.lease_id:
                    self.lose("rebound")
                self.check()
                assert isinstance(item, KeyValue)
                self._mod_revision = item.mod_revision

    # Cleanup

    async def leave(self) -> str:
        """Try once to delete this contender's key. Return why it may remain, or an empty string on success."""
        if not self.token and not self._unconfirmed_creates:
            return ""
        nonce = self._record.nonce
        self._abandoned_nonces.append(nonce)
        mine = Compare.value_is(self.key, self._record.pack())
        if self.token:
            mine = Compare.created_at(self.key, self.token)
        try:
            result = await self._store.transact([mine], [Delete(self.key)])
        except LeasesError as exc:
            return str(exc)
        if (result.succeeded or self._store_full) and not self.token:
            self._unconfirmed_creates -= 1
        if self._unconfirmed_creates:
            return "the request to create it got no reply and may still take effect"
        if nonce in self._abandoned_nonces:
            self._abandoned_nonces.remove(nonce)
        return ""

    def defer_cleanup(self, leftovers: CleanupQueue, delay: float = 0.0) -> None:
        """Schedule background deletion of the key after `delay` seconds, including for a key that appears late."""
        if self.token:
            leftovers.delete(self._store, Compare.created_at(self.key, self.token), delay=delay)
        if self._unconfirmed_creates:
            leftovers.delete(self._store, Compare.value_is(self.key, self._record.pack()), late=True, delay=delay)
