"""An allocator that reserves blocks of unique IDs from a counter in the store."""

from random import Random
from types import TracebackType
from typing import Final, Self

import attrs
import trio

from leases._errors import ArgumentRefused, IdCounterBound, IdsClosed, IdsContended, OutcomeUnknown
from leases._store._transaction import Get, Put
from leases._store._validation import check_binding, check_key
from leases._store._values import NO_LEASE, KeyValue
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._environment import new_random
from lifecycle._util._rate_limited_log import RateLimitedLog
from lifecycle._util._shielded_cleanup import shielded_cleanup
from lifecycle._util._validation import is_integer
lazy from leases._store._protocol import CoordinationStore

from ._block import AllocatorState, CachedIds, IdBlock, IdReservation, IdRewind
from ._counter import MAX_ID, CounterLocation, counter_key
lazy from ._cache import BlockCache

MAX_IDS: Final = 65_536
"""Maximum IDs per reservation or `take` call."""

MAX_ATTEMPTS: Final = 32
"""Maximum attempts for a reservation that conflicts with other allocators."""

MAX_READ_BACKS: Final = 4
"""Retries after a lost reply before OutcomeUnknown is raised."""

CLOSE_TIMEOUT: Final = 2.0
"""Timeout in seconds for saving unused IDs on close."""

_RETRY_DELAYS: Final = (0.005, 0.5)


@attrs.frozen
class IdsSnapshot:
    """Statistics of an `IdAllocator`.

    Attributes:
        given: The number of IDs allocated.
        last: The most recent ID.
        left: The number of IDs available without a store call.
        high: The highest ID known to be reserved by any allocator.
        conflicts: The number of failed compare-and-set attempts.
        dropped: The number of reserved IDs that were discarded.
        rewound: The number of times the counter was found rewound.
    """

    given: int
    last: int | None
    left: int
    high: int | None
    conflicts: int
    dropped: int
    rewound: int


class IdAllocator:
    """A source of unique integer IDs: `await allocator.next()`.

    All allocators with the same `name` share the counter `ids/{name}`. One allocator returns ascending IDs in call
    order; different allocators interleave by block. Gaps occur when a process exits, a reply is lost, or `take` needs
    more IDs than remain in the block. A cancelled call consumes no IDs.

    **No ID is allocated twice** while the counter exists. A leased counter is deleted with its lease. Its allocators
    then finish their current block and raise `LeaseNotFound`, or `IdCounterBound` if the counter was recreated.
    Allocators with a new lease begin at `start`, so the objects that the IDs identify must not outlive the lease.

    **Restoring the store from a backup**, or wiping it, loses reservations. An allocator detects this at its next
    reservation (see `rewind`), discards its block, skips all IDs that it knows of, and logs a warning. A new allocator
    cannot know them, so write a high enough decimal number to the counter's key before reusing the store.

    Args:
        store: The store that holds the counter.
        name: The counter's name.
        lease: The counter's lease ID, the same for all its allocators. With `NO_LEASE`, the counter is permanent.
        block: The number of IDs per reservation. With 1, every ID takes a store call.
        start: The lowest ID, at least 0. The highest is 2**63 - 1.
        cache: Saves the highest known ID, and on close any unused IDs, for later processes on this machine.
        seed: Random seed for retry jitter.

    Raises `LeaseContractViolation` for invalid arguments.
    """

    def __init__(
        self,
        store: CoordinationStore,
        name: str,
        *,
        lease: int = NO_LEASE,
        block: int = 32,
        start: int = 1,
        cache: BlockCache | None = None,
        seed: int | None = None,
    ) -> None:
        key = counter_key(name)
        check_key(key, store.limits)
        check_binding(lease)
        _check("block", block, 1, MAX_IDS)
        _check("start", start, 0, MAX_ID)
        self._store: CoordinationStore = store
        self._name: str = name
        self._location: CounterLocation = CounterLocation(store.uid, key, lease)
        self._block: int = block
        self._cache: BlockCache | None = cache
        self._random: Random = new_random(seed)
        self._blocks: AllocatorState = AllocatorState(self._location, start)
        self._lock: trio.Lock = trio.Lock()
        self._request_scope: trio.CancelScope = trio.CancelScope()
        self._wanted: int = 0
        self._conflicts: int = 0
        self._spent: tuple[IdBlock, ...] | None = None  # Blocks to remove from the cache; None if it is up to date.
        self._closed: bool = False
        self._log: RateLimitedLog = RateLimitedLog("tenure.leases.ids")

    def __repr__(self) -> str:
        state = "closed" if self._closed else f"{self._blocks.left} left"
        return f"<IdAllocator {self._name!r} in {self._store.uid}: {state}>"

    @property
    def name(self) -> str:
        """The name of the counter."""
        return self._name

    @property
    def key(self) -> str:
        """The counter's key in the store."""
        return self._location.key

    @property
    def rewind(self) -> IdRewind | None:
        """The most recently detected counter rewind, or None."""
        return self._blocks.rewind

    def snapshot(self) -> IdsSnapshot:
        """Return this allocator's statistics."""
        blocks = self._blocks
        last, high = (None if number < 0 else number for number in (blocks.last, blocks.high))
        return IdsSnapshot(blocks.given, last, blocks.left, high, self._conflicts, blocks.dropped, blocks.rewinds)

    # Allocation

    async def next(self) -> int:
        """Return an ID greater than all earlier ones from this allocator. See `take` for errors."""
        return (await self.take(1))[0]

    async def take(self, count: int) -> tuple[int, ...]:
        """Return `count` consecutive IDs (1 to 65,536).

        This is a checkpoint. Calls are served in order, and one reservation covers all waiting calls.

        Raises `IdsContended`, `IdCounterBound`, `NewerFormat`, `IdsClosed`, `ArgumentRefused`, `LeaseNotFound` or
        another `StoreError`, as for a counter that is corrupt or exhausted. After `OutcomeUnknown`, the next call finds
        out whether the reservation succeeded.
        """
        _check("number of ids", count, 1, MAX_IDS)
        self._wanted += count
        try:
            async with self._lock:
                if not self._closed:
                    with trio.CancelScope() as self._request_scope:  # Cancelled by aclose().
                        return await self._take(count)
                raise IdsClosed(self._location.key)
        finally:
            self._wanted -= count

    async def __aenter__(self) -> Self:
        await trio.lowlevel.checkpoint()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Close the allocator and save unused IDs to the cache, if any. Waiting calls raise `IdsClosed`.

        This is an idempotent checkpoint and makes no store call. Saving is shielded and is abandoned after two seconds.
        """
        self._closed = True
        self._request_scope.cancel()
        with shielded_cleanup(CLOSE_TIMEOUT):
            async with self._lock:
                await self._update_cache(closing=True)
        await trio.lowlevel.checkpoint_if_cancelled()

    # Reservation

    async def _take(self, count: int) -> tuple[int, ...]:
        while True:
            await self._update_cache()  # Persist the high-water mark before using a new block.
            ids = self._blocks.take(count)
            if ids is not None:
                return ids
            await self._refill(count)

    async def _refill(self, need: int) -> None:
        """Reserve a block. After an error or cancellation, the next call resumes the pending reservation."""
        conflicts = unknown = 0
        while True:
            if self._cache is not None:  # Reread each time: the winner of a conflict has updated the cache.
                self._blocks.merge_cached(await self._cache.read(self._location))
            reservation = self._blocks.reserve(min(max(self._block, self._wanted), MAX_IDS), need)
            try:
                if await self._try_reserve(reservation):
                    break
            except OutcomeUnknown:
                unknown += 1
                if unknown > MAX_READ_BACKS:
                    raise
                await self._back_off(unknown)
                continue
            conflicts += 1
            self._conflicts += 1
            if conflicts >= MAX_ATTEMPTS:
                raise IdsContended(self._location.store, self._location.key, conflicts)
            if conflicts > 1:  # The first conflict may only mean that the counter had not been read yet.
                await self._back_off(conflicts)
        self._spent = self._blocks.spent()

    async def _try_reserve(self, reservation: IdReservation) -> bool:
        """Send the reservation, and return whether this or an earlier attempt succeeded."""
        key, lease = self._location.key, self._location.lease
        put = Put(key, reservation.counter.pack(), lease=lease)
        try:
            result = await self._store.transact((reservation.compare,), (put,), (Get(key),))
            if result.succeeded:
                self._blocks.granted()
            else:
                (item,) = result.answers
                assert item is None or isinstance(item, KeyValue)  # The result of the Get.
                if not self._blocks.refused(item):
                    return False
        except IdCounterBound:  # The counter expired and was recreated, so our block is invalid.
            self._blocks.drop()
            raise
        if reservation.rewind is not None:
            self._warn(reservation.rewind)
        return True

    async def _back_off(self, attempt: int) -> None:
        await trio.sleep(self._random.uniform(0.0, backoff_delay(attempt + 1, *_RETRY_DELAYS)))

    async def _update_cache(self, *, closing: bool = False) -> None:
        """Save the high-water mark to the cache, and the unused IDs too if `closing`."""
        kept = self._blocks.take_unused() if closing else CachedIds(self._blocks.high)
        if self._cache is not None and (self._spent is not None or kept.blocks):
            await self._cache.keep(self._location, kept, self._spent or ())
            self._spent = None

    def _warn(self, rewind: IdRewind) -> None:
        self._log.warning(
            rewind.reason,
            "Counter %r in %s was rewound (%s): found %s, but IDs up to %d were already reserved. This "
            "allocator skips them; other processes may allocate duplicates.",
            self._location.key,
            self._location.store,
            rewind.reason,
            "nothing" if rewind.found is None else rewind.found,
            rewind.known,
            key=self._location.key,
            store=self._location.store,
            reason=rewind.reason,
        )


def _check(what: str, number: object, least: int, most: int) -> None:
    if not is_integer(number, least, most):
        raise ArgumentRefused(what, f"must be an integer from {least} to {most} (got {number!r})")
