"""Sans-I/O state of an ID allocator: its current block and its knowledge of the counter."""

from typing import Literal

import attrs

from leases._errors import StoreError
from leases._store._transaction import Compare
lazy from leases._store._values import KeyValue

from ._counter import MAX_ID, MAX_NONCES, CounterLocation, IdCounter, new_nonce

RewindReason = Literal["gone", "lower", "forgotten"]
"""The way a counter rewind was detected; see `IdRewind`."""


@attrs.frozen
class IdBlock:
    """The IDs from `first` to `last`, owned by the allocator that wrote the nonce `mark` to the counter."""

    first: int
    last: int
    mark: str


@attrs.frozen
class CachedIds:
    """Cached counter state: the highest reserved ID (-1 if unknown) and unused blocks in ascending order.

    `high` is trusted, but a block must be reclaimed from the counter before use.
    """

    high: int = -1
    blocks: tuple[IdBlock, ...] = ()


@attrs.frozen
class IdRewind:
    """Evidence that a counter went backward because its store was restored, wiped or replaced.

    `reason` is *gone* (the counter was missing), *lower* (it was below a known ID) or *forgotten* (it lacked the last
    reservation, as after a manual edit). `known` is the highest ID known to be reserved, and `found` is the counter's
    value or None. The allocator discards its block and continues above both.
    """

    reason: RewindReason
    known: int
    found: int | None


@attrs.frozen
class IdReservation:
    """A conditional write of `counter` that reserves `block` if `compare` holds.

    It is safe to resend: at most one copy succeeds, and the block's nonce in the counter shows whether one did.
    `rewind` is reported if the write succeeds.
    """

    block: IdBlock
    counter: IdCounter
    compare: Compare
    rewind: IdRewind | None


class AllocatorState:
    """The state machine of one allocator.

    `reserve` proposes a write based on the last counter value seen. Its outcome is unknown until `granted` or `refused`
    is called. A new block always lies above every ID already returned. Unknown numbers are -1.
    """

    def __init__(self, place: CounterLocation, start: int) -> None:
        self.given: int = 0
        self.last: int = -1
        self.high: int = -1
        self.dropped: int = 0
        self.rewinds: int = 0
        self.rewind: IdRewind | None = None
        self._location = place
        self._start = start
        self._available = range(0)
        self._nonce: str = ""  # Nonce of the last successful reservation, if known.
        self._cached: tuple[IdBlock, ...] = ()
        self._counter = IdCounter(-1)  # Last seen; `_value` is its raw form, or None if the key was missing.
        self._value: bytes | None = None
        self._pending: IdReservation | None = None

    @property
    def left(self) -> int:
        """The number of IDs available."""
        return len(self._available)

    def take(self, count: int) -> tuple[int, ...] | None:
        """Take `count` ascending IDs, or return None if too few remain."""
        if self.left < count:
            return None
        ids, self._available = tuple(self._available[:count]), self._available[count:]
        self.given += count
        self.last = ids[-1]
        return ids

    def take_unused(self) -> CachedIds:
        """Remove the unused IDs and return them for caching."""
        left, self._available = self._available, range(0)
        return CachedIds(self.high, (IdBlock(left[0], left[-1], self._nonce),) if left else ())

    def drop(self) -> None:
        """Discard the unused IDs, which another allocator may also hold."""
        self.dropped += self.left
        self._available = range(0)

    def merge_cached(self, kept: CachedIds) -> None:
        """Merge state read from the cache."""
        self._cached = kept.blocks
        if kept.high > self.high:
            self.high = kept.high
            if self._pending is not None:  # It could now only succeed on a store that has lost reservations.
                self._pending, self._nonce = None, ""

    def spent(self) -> tuple[IdBlock, ...]:
        """Return the cached blocks that can no longer be reclaimed."""
        return tuple(block for block in self._cached if block.mark not in self._nonces)

    # Requests

    def reserve(self, size: int, need: int) -> IdReservation:
        """Return the next counter write. Raises `StoreError` if the counter would overflow.

        In order of preference: the pending write, one that reclaims a valid cached block of at least `need` IDs, or one
        for a new block of up to `size` and at least `need` IDs.
        """
        if self._pending is None:
            self._pending = self._reclaim(need) or self._new(size, need)
        return self._pending

    @property
    def _nonces(self) -> tuple[str, ...]:
        """The counter's nonces. Empty if it was rewound, because their blocks may have been handed out since."""
        return self._counter.nonces if self._counter.last >= self.high else ()

    def _reclaim(self, need: int) -> IdReservation | None:
        above = self._available[-1] if self._available else max(self.last, self._start - 1)
        for block in self._cached:
            if block.mark in self._nonces and above < block.first <= block.last - need + 1:
                # Replace the nonce so that a copy of the cache cannot reclaim the block again.
                return self._write(attrs.evolve(block, mark=new_nonce()), instead=block.mark)
        return None

    def _new(self, size: int, need: int) -> IdReservation:
        above = max(self._start - 1, self.high)
        if MAX_ID - above < need:
            raise StoreError(
                f"Counter {self._location.key!r} in {self._location.store} is at {above} and cannot allocate {need} "
                "more IDs. Use a different counter."
            )
        return self._write(IdBlock(above + 1, min(above + size, MAX_ID), new_nonce()), instead=self._nonce)

    def _write(self, block: IdBlock, *, instead: str) -> IdReservation:
        # Each write adds one nonce and removes at most one, so a counter below the limit has never evicted any.
        marks = (block.mark, *(mark for mark in self._nonces if mark != instead))
        counter = IdCounter(max(self.high, block.last), marks[:MAX_NONCES])
        key, value = self._location.key, self._value
        compare = Compare.absent(key) if value is None else Compare.value_is(key, value)
        return IdReservation(block, counter, compare, self._detect_rewind())

    def _detect_rewind(self) -> IdRewind | None:
        """Return the rewind that the last counter value seen implies, if any."""
        found, marks = self._counter.last, self._counter.nonces
        if self._value is None:
            return IdRewind("gone", self.high, None) if self.high >= 0 else None
        if found < self.high:
            return IdRewind("lower", self.high, found)
        if self._nonce not in ("", *marks) and len(marks) < MAX_NONCES:
            return IdRewind("forgotten", self.high, found)
        return None

    # Replies

    def granted(self) -> None:
        """Record that the pending reservation succeeded."""
        made = self._pending
        assert made is not None
        self._counter, self._value = made.counter, made.counter.pack()
        self._install(made)

    def refused(self, item: KeyValue | None) -> bool:
        """Handle a failed compare, and return whether an earlier attempt with a lost reply succeeded.

        Raises `IdCounterBound`, `NewerFormat`, or `StoreError` for a corrupt counter, leaving the reservation pending.
        """
        asked = self._pending
        assert asked is not None
        self._counter = IdCounter(-1) if item is None else IdCounter.of(self._location, item)
        self._value = None if item is None else item.value
        self.high = max(self.high, self._counter.last)
        if asked.block.mark in self._nonces:
            self._install(asked)
            return True
        self._pending = None
        if self._nonce not in self._nonces:
            self.drop()
        return False

    def _install(self, made: IdReservation) -> None:
        self._pending = None
        first = made.block.first
        if self._available and self._available[-1] + 1 == first:  # The blocks are contiguous, so merge them.
            first = self._available[0]
        else:
            self.drop()
        self._available = range(first, made.block.last + 1)
        self._nonce = made.block.mark
        self.high = max(self.high, made.block.last)
        if made.rewind is not None:
            self.rewind = made.rewind
            self.rewinds += 1
