"""Ids that are given once: a counter in a store, reserved in blocks."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING, Final

import attrs
import trio

from leases._errors import ArgumentRefused, IdCounterBound, IdsClosed, IdsContended, OutcomeUnknown
from leases._store._transaction import Get, Put
from leases._store._validation import check_binding, check_key
from leases._store._values import NO_LEASE, KeyValue
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._rate_limited_log import RateLimitedLog
from lifecycle._util._validation import is_integer

from ._block import IdBlocks, KeptIds
from ._counter import LARGEST_ID, CounterPlace, counter_key

if TYPE_CHECKING:
    from types import TracebackType
    from typing import Self

    from leases._store._protocol import CoordinationStore

    from ._block import IdBlock, IdRewind, Reservation
    from ._cache import BlockCache

MOST_IDS: Final = 65_536
"""The most ids that are reserved, or taken, at once."""

ATTEMPTS: Final = 32
"""How often a reservation is tried while others change the counter."""

READ_BACKS: Final = 4
"""How often a reservation whose reply was lost is read back before the outcome is unknown for the caller too."""

CLOSE_WITHIN: Final = 2.0
"""Seconds that giving back the rest may take."""

_PAUSE: Final = (0.005, 0.5)


@attrs.frozen
class IdsSnapshot:
    """An allocator at a moment: how many ids it has `given`, the `last` of them, and how many are `left` to be given
    without asking the store; the highest id that is known to be reserved by anybody; how often others were faster
    (`conflicts`); ids that were given up (`dropped`); and how often the counter was found `rewound`."""

    given: int
    last: int | None
    left: int
    high: int | None
    conflicts: int
    dropped: int
    rewound: int


class IdAllocator:
    """Numbers that nobody else is given: `await allocator.next()`.

    All allocators of one `name` in one store, in this process and in others, share the counter `ids/{name}`. Each
    reserves `block` ids at a time by compare-and-set and gives them without asking again; `block=1` asks for each. Ids
    are from `start` (0 or more) to 2**63 - 1. One allocator gives them in ascending order, also to concurrent tasks,
    in the order of their calls; those of several allocators interleave by blocks. There are holes: ids of a process
    that ended, of a reservation whose reply never came, and what was left when more were asked for at once, are given
    to nobody.

    **No id is given twice**, as long as the counter is there. With `NO_LEASE` it is permanent. Bound to a lease, it is
    gone when the lease ends. Its allocators give what they have left until they ask the store again, and from then on
    raise LeaseNotFound, or IdCounterBound if there is a new counter by then; those of another lease begin at `start`.
    So whatever the ids name must end with the same lease, or be of another name then. All allocators of a counter must
    be given the same lease.

    **A store that was restored from a backup**, or emptied, has forgotten reservations. The allocator finds that out
    when it reserves next (`rewind` says how), gives up what it had left, goes on above the highest id that it knows,
    and logs one warning. Who does not know of the lost ids cannot avoid them: before such a store is used again, put a
    number at the counter's key that is high enough (its digits are enough).

    With `cache`, what is left at the end of `async with allocator` (or at `aclose`) is kept for the next process on the
    machine; and the highest id is, so that the processes of the machine know it after a restart.

    A cancelled call takes nothing, and costs others nothing. Raises ArgumentRefused, KeyRefused.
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
        _check("block", block, 1, MOST_IDS)
        _check("start", start, 0, LARGEST_ID)
        self._store: CoordinationStore = store
        self._name: str = name
        self._place: CounterPlace = CounterPlace(store.uid, key, lease)
        self._block: int = block
        self._cache: BlockCache | None = cache
        self._random: Random = Random(seed)
        self._blocks: IdBlocks = IdBlocks(self._place, start)
        self._turn: trio.Lock = trio.Lock()
        self._asking: trio.CancelScope = trio.CancelScope()
        self._wanted: int = 0
        self._conflicts: int = 0
        self._spent: tuple[IdBlock, ...] | None = None  # what the cache is to forget; None: it knows all that we know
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
        """Where the counter is in the store."""
        return self._place.key

    @property
    def rewind(self) -> IdRewind | None:
        """How the counter was last found behind what was known of it, or None."""
        return self._blocks.rewind

    def snapshot(self) -> IdsSnapshot:
        """Figures of this allocator."""
        blocks = self._blocks
        last, high = (None if number < 0 else number for number in (blocks.last, blocks.high))
        return IdsSnapshot(blocks.given, last, blocks.left, high, self._conflicts, blocks.dropped, blocks.rewinds)

    # ---------------------------------------------------------------- ids

    async def next(self) -> int:
        """The next id, greater than all that this object has given. Raises as `take` does."""
        return (await self.take(1))[0]

    async def take(self, count: int) -> tuple[int, ...]:
        """So many ids at once (1 to 65,536), in a row.

        A checkpoint. Calls are served in order; one at a time asks the store, for all that wait. Raises IdsContended,
        IdsExhausted, IdCounterDamaged, IdCounterBound, NewerFormat, IdsClosed, ArgumentRefused; LeaseNotFound if the
        lease has ended; OutcomeUnknown if the reservation was not answered and could not be read back: the next call
        finds out whether it was made; and what the store raises.
        """
        _check("number of ids", count, 1, MOST_IDS)
        self._wanted += count
        try:
            async with self._turn:
                if not self._closed:
                    with trio.CancelScope() as self._asking:  # aclose cancels it
                        return await self._take(count)
                raise IdsClosed(self._place.key)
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
        """Give no more ids, and leave the rest in the cache, if there is one. Calls that wait raise IdsClosed. The
        store is not asked. May be repeated. A checkpoint; done within two seconds also if it is cancelled, or without
        the cache."""
        self._closed = True
        self._asking.cancel()
        with trio.CancelScope(shield=True, deadline=trio.current_time() + CLOSE_WITHIN):
            async with self._turn:
                await self._keep(closing=True)
        await trio.lowlevel.checkpoint_if_cancelled()

    # ---------------------------------------------------------------- reserving

    async def _take(self, count: int) -> tuple[int, ...]:
        while True:
            await self._keep()  # before an id of a new block is given
            ids = self._blocks.take(count)
            if ids is not None:
                return ids
            await self._refill(count)

    async def _refill(self, need: int) -> None:
        """Come by a block, or raise. What is left open by an exception or a cancellation is gone on with by the next
        call."""
        conflicts = unknown = 0
        while True:
            if self._cache is not None:  # each time: whoever was faster has told there how far the counter is
                self._blocks.learn(await self._cache.read(self._place))
            reservation = self._blocks.reserve(min(max(self._block, self._wanted), MOST_IDS), need)
            try:
                if await self._make(reservation):
                    break
            except OutcomeUnknown:
                unknown += 1
                if unknown > READ_BACKS:
                    raise
                await self._pause(unknown)
                continue
            conflicts += 1
            self._conflicts += 1
            if conflicts >= ATTEMPTS:
                raise IdsContended(self._place.store, self._place.key, conflicts)
            if conflicts > 1:  # the first time it was perhaps never read
                await self._pause(conflicts)
        self._spent = self._blocks.spent()

    async def _make(self, reservation: Reservation) -> bool:
        """Whether it was made, now or by an earlier attempt."""
        key, lease = self._place.key, self._place.lease
        put = Put(key, reservation.counter.pack(), lease=lease)
        try:
            result = await self._store.transact((reservation.compare,), (put,), (Get(key),))
            if result.succeeded:
                self._blocks.granted()
            else:
                (item,) = result.answers
                assert item is None or isinstance(item, KeyValue)  # what a get is answered by
                if not self._blocks.refused(item):
                    return False
        except IdCounterBound:  # the counter that we knew has ended with its lease, and this one begins again
            self._blocks.drop()
            raise
        if reservation.rewind is not None:
            self._warn(reservation.rewind)
        return True

    async def _pause(self, attempt: int) -> None:
        await trio.sleep(self._random.uniform(0.0, backoff_delay(attempt + 1, *_PAUSE)))

    async def _keep(self, *, closing: bool = False) -> None:
        """Let the other processes of the machine know how far the blocks go, and when closing, what is left of them."""
        kept = self._blocks.rest() if closing else KeptIds(self._blocks.high)
        if self._cache is not None and (self._spent is not None or kept.blocks):
            await self._cache.keep(self._place, kept, self._spent or ())
            self._spent = None

    def _warn(self, rewind: IdRewind) -> None:
        self._log.warning(
            rewind.reason,
            "Counter %r in %s was rewound (%s): found %s, but IDs up to %d were already reserved. This "
            "allocator skips them; other processes may allocate duplicates.",
            self._place.key,
            self._place.store,
            rewind.reason,
            "nothing" if rewind.found is None else rewind.found,
            rewind.known,
            key=self._place.key,
            store=self._place.store,
            reason=rewind.reason,
        )


def _check(what: str, number: object, least: int, most: int) -> None:
    if not is_integer(number, least, most):
        raise ArgumentRefused(what, f"must be an integer from {least} to {most} (got {number!r})")
