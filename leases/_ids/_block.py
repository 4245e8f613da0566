"""Sans-I/O state of an ID allocator: its current block and its knowledge of the counter."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

import attrs

from leases._errors import IdsExhausted
from leases._store._transaction import Compare

from ._counter import LARGEST_ID, MOST_MARKS, Counter, new_mark

if TYPE_CHECKING:
    from leases._store._values import KeyValue

    from ._counter import CounterPlace

RewindReason = Literal["gone", "lower", "forgotten"]
"""The way a counter rewind was detected; see `IdRewind`."""


@attrs.frozen
class IdBlock:
    """The IDs from `first` to `last`, owned by the allocator that wrote the nonce `mark` to the counter."""

    first: int
    last: int
    mark: str


@attrs.frozen
class KeptIds:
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
class Reservation:
    """A conditional write of `counter` that reserves `block` if `compare` holds.

    It is safe to resend: at most one copy succeeds, and the block's nonce in the counter shows whether one did.
    `rewind` is reported if the write succeeds.
    """

    block: IdBlock
    counter: Counter
    compare: Compare
    rewind: IdRewind | None


class IdBlocks:
    """The state machine of one allocator.

    `reserve` proposes a write based on the last counter value seen. Its outcome is unknown until `granted` or `refused`
    is called. A new block always lies above every ID already returned. Unknown numbers are -1.
    """

    def __init__(self, place: CounterPlace, start: int) -> None:
        self.given: int = 0
        self.last: int = -1
        self.high: int = -1
        self.dropped: int = 0
        self.rewinds: int = 0
        self.rewind: IdRewind | None = None
        self._place = place
        self._start = start
        self._left = range(0)
        self._mark: str = ""  # Nonce of the last successful reservation, if known.
        self._kept: tuple[IdBlock, ...] = ()
        self._counter = Counter(-1)  # Last seen; `_value` is its raw form, or None if the key was missing.
        self._value: bytes | None = None
        self._open: Reservation | None = None

    @property
    def left(self) -> int:
        """The number of IDs available."""
        return len(self._left)

    def take(self, count: int) -> tuple[int, ...] | None:
        """Take `count` ascending IDs, or return None if too few remain."""
        if self.left < count:
            return None
        ids, self._left = tuple(self._left[:count]), self._left[count:]
        self.given += count
        self.last = ids[-1]
        return ids

    def rest(self) -> KeptIds:
        """Remove the unused IDs and return them for caching."""
        left, self._left = self._left, range(0)
        return KeptIds(self.high, (IdBlock(left[0], left[-1], self._mark),) if left else ())

    def drop(self) -> None:
        """Discard the unused IDs, which another allocator may also hold."""
        self.dropped += self.left
        self._left = range(0)

    def learn(self, kept: KeptIds) -> None:
        """Merge state read from the cache."""
        self._kept = kept.blocks
        if kept.high > self.high:
            self.high = kept.high
            if self._open is not None:  # It could now only succeed on a store that has lost reservations.
                self._open, self._mark = None, ""

    def spent(self) -> tuple[IdBlock, ...]:
        """Return the cached blocks that can no longer be reclaimed."""
        return tuple(block for block in self._kept if block.mark not in self._marks)

    # Requests

    def reserve(self, size: int, need: int) -> Reservation:
        """Return the next counter write. Raises IdsExhausted.

        In order of preference: the pending write, one that reclaims a valid cached block of at least `need` IDs, or one
        for a new block of up to `size` and at least `need` IDs.
        """
        if self._open is None:
            self._open = self._claim(need) or self._new(size, need)
        return self._open

    @property
    def _marks(self) -> tuple[str, ...]:
        """The counter's nonces. Empty if it was rewound, because their blocks may have been handed out since."""
        return self._counter.marks if self._counter.last >= self.high else ()

    def _claim(self, need: int) -> Reservation | None:
        above = self._left[-1] if self._left else max(self.last, self._start - 1)
        for block in self._kept:
            if block.mark in self._marks and above < block.first <= block.last - need + 1:
                # Replace the nonce so that a copy of the cache cannot reclaim the block again.
                return self._write(attrs.evolve(block, mark=new_mark()), instead=block.mark)
        return None

    def _new(self, size: int, need: int) -> Reservation:
        above = max(self._start - 1, self.high)
        if LARGEST_ID - above < need:
            raise IdsExhausted(self._place.store, self._place.key, above, need)
        return self._write(IdBlock(above + 1, min(above + size, LARGEST_ID), new_mark()), instead=self._mark)

    def _write(self, block: IdBlock, *, instead: str) -> Reservation:
        # Each write adds one nonce and removes at most one, so a counter below the limit has never evicted any.
        marks = (block.mark, *(mark for mark in self._marks if mark != instead))
        counter = Counter(max(self.high, block.last), marks[:MOST_MARKS])
        key, value = self._place.key, self._value
        compare = Compare.absent(key) if value is None else Compare.value_is(key, value)
        return Reservation(block, counter, compare, self._look_for_rewind())

    def _look_for_rewind(self) -> IdRewind | None:
        """Return the rewind that the last counter value seen implies, if any."""
        found, marks = self._counter.last, self._counter.marks
        if self._value is None:
            return IdRewind("gone", self.high, None) if self.high >= 0 else None
        if found < self.high:
            return IdRewind("lower", self.high, found)
        if self._mark not in ("", *marks) and len(marks) < MOST_MARKS:
            return IdRewind("forgotten", self.high, found)
        return None

    # Replies

    def granted(self) -> None:
        """Record that the pending reservation succeeded."""
        made = self._open
        assert made is not None
        self._counter, self._value = made.counter, made.counter.pack()
        self._have(made)

    def refused(self, item: KeyValue | None) -> bool:
        """Handle a failed compare, and return whether an earlier attempt with a lost reply succeeded.

        Raises IdCounterBound, IdCounterDamaged or NewerFormat, leaving the reservation pending.
        """
        asked = self._open
        assert asked is not None
        self._counter = Counter(-1) if item is None else Counter.of(self._place, item)
        self._value = None if item is None else item.value
        self.high = max(self.high, self._counter.last)
        if asked.block.mark in self._marks:
            self._have(asked)
            return True
        self._open = None
        if self._mark not in self._marks:
            self.drop()
        return False

    def _have(self, made: Reservation) -> None:
        self._open = None
        first = made.block.first
        if self._left and self._left[-1] + 1 == first:  # The blocks are contiguous, so merge them.
            first = self._left[0]
        else:
            self.drop()
        self._left = range(first, made.block.last + 1)
        self._mark = made.block.mark
        self.high = max(self.high, made.block.last)
        if made.rewind is not None:
            self.rewind = made.rewind
            self.rewinds += 1
