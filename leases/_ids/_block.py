"""Blocks of ids: what one allocator may give, and what it knows of its counter. No I/O."""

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
"""By what a rewound counter was found out; see `IdRewind`."""


@attrs.frozen
class IdBlock:
    """Reserved ids, `first` to `last`. They are of whoever has left `mark` in the counter."""

    first: int
    last: int
    mark: str


@attrs.frozen
class KeptIds:
    """What was kept of a counter outside of the store: the highest id that was known to be reserved, or -1, and blocks
    that were given back, ascending. The number is believed, and the blocks are not: the counter is asked for them."""

    high: int = -1
    blocks: tuple[IdBlock, ...] = ()


@attrs.frozen
class IdRewind:
    """A counter was found behind what is known of it: its store was restored from a backup, began anew, or is another.

    `reason` is *gone* (there was no counter), *lower* (it stood lower than known), or *forgotten* (it did not know of
    the last reservation that was made; setting it by hand does that too). `known` is the highest id that was known to
    be reserved, and `found` where the counter stood, or None. In each case the ids that were left are given up, and
    ids go on above both.
    """

    reason: RewindReason
    known: int
    found: int | None


@attrs.frozen
class Reservation:
    """A write to the counter, `counter`, that makes `block` ours, if what is there is as `compare` says. It may be sent
    any number of times: at most one has an effect, and the block's mark in the counter tells whether one had. `rewind`
    is what was wrong with the counter if it succeeds."""

    block: IdBlock
    counter: Counter
    compare: Compare
    rewind: IdRewind | None


class IdBlocks:
    """The ids that one allocator may give, and all that it knows of its counter.

    `reserve` says what to write if the counter is still as it was seen last, and `granted` or `refused` how that went.
    Until one of them is called the reservation is open: nobody knows whether it was made. What is reserved lies above
    all ids that were given before. Numbers of which nothing is known are -1.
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
        self._mark: str = ""  # of the last reservation that was made, if it is known
        self._kept: tuple[IdBlock, ...] = ()
        self._counter = Counter(-1)  # as it was seen last, and the value that it was read from: None if there was none
        self._value: bytes | None = None
        self._open: Reservation | None = None

    @property
    def left(self) -> int:
        """How many ids can be taken."""
        return len(self._left)

    def take(self, count: int) -> tuple[int, ...] | None:
        """The next ids, ascending; None, and nothing is taken, if so many are not there."""
        if self.left < count:
            return None
        ids, self._left = tuple(self._left[:count]), self._left[count:]
        self.given += count
        self.last = ids[-1]
        return ids

    def rest(self) -> KeptIds:
        """Take away what is left: what is to be kept of the counter."""
        left, self._left = self._left, range(0)
        return KeptIds(self.high, (IdBlock(left[0], left[-1], self._mark),) if left else ())

    def drop(self) -> None:
        """Give up what is left: others may be given the same."""
        self.dropped += self.left
        self._left = range(0)

    def learn(self, kept: KeptIds) -> None:
        """What others have kept of the counter."""
        self._kept = kept.blocks
        if kept.high > self.high:
            self.high = kept.high
            if self._open is not None:  # if it can still be made, then only where others' reservations are forgotten
                self._open, self._mark = None, ""

    def spent(self) -> tuple[IdBlock, ...]:
        """The blocks among those that nobody can claim any more, as far as the counter was seen."""
        return tuple(block for block in self._kept if block.mark not in self._marks)

    # ---------------------------------------------------------------- what the counter is asked for

    def reserve(self, size: int, need: int) -> Reservation:
        """The next write to the counter: the open one; or one for a block that was kept, if it has as many ids as are
        needed and the counter knows it; or one for `size` ids above all that is known, or as many as there are, but not
        fewer than `need`. Raises IdsExhausted."""
        if self._open is None:
            self._open = self._claim(need) or self._new(size, need)
        return self._open

    @property
    def _marks(self) -> tuple[str, ...]:
        """Those of the counter, as it was seen last. One that is behind what is known proves nothing: it may know a
        reservation whose ids somebody else was given later."""
        return self._counter.marks if self._counter.last >= self.high else ()

    def _claim(self, need: int) -> Reservation | None:
        above = self._left[-1] if self._left else max(self.last, self._start - 1)
        for block in self._kept:
            if block.mark in self._marks and above < block.first <= block.last - need + 1:
                # With another mark: nobody who has a copy of what was kept can claim it again.
                return self._write(attrs.evolve(block, mark=new_mark()), instead=block.mark)
        return None

    def _new(self, size: int, need: int) -> Reservation:
        above = max(self._start - 1, self.high)
        if LARGEST_ID - above < need:
            raise IdsExhausted(self._place.store, self._place.key, above, need)
        return self._write(IdBlock(above + 1, min(above + size, LARGEST_ID), new_mark()), instead=self._mark)

    def _write(self, block: IdBlock, *, instead: str) -> Reservation:
        # One mark comes and at most one goes, so a counter that has fewer than it may have has never pushed one out.
        marks = (block.mark, *(mark for mark in self._marks if mark != instead))
        counter = Counter(max(self.high, block.last), marks[:MOST_MARKS])
        key, value = self._place.key, self._value
        compare = Compare.absent(key) if value is None else Compare.value_is(key, value)
        return Reservation(block, counter, compare, self._look_for_rewind())

    def _look_for_rewind(self) -> IdRewind | None:
        """What is wrong with the counter, if it is still as it was seen."""
        found, marks = self._counter.last, self._counter.marks
        if self._value is None:
            return IdRewind("gone", self.high, None) if self.high >= 0 else None
        if found < self.high:
            return IdRewind("lower", self.high, found)
        if self._mark not in ("", *marks) and len(marks) < MOST_MARKS:
            return IdRewind("forgotten", self.high, found)
        return None

    # ---------------------------------------------------------------- what the counter answers

    def granted(self) -> None:
        """The open reservation was made."""
        made = self._open
        assert made is not None
        self._counter, self._value = made.counter, made.counter.pack()
        self._have(made)

    def refused(self, item: KeyValue | None) -> bool:
        """The counter was found so, and not as the open reservation demands. Whether that was made all the same, by an
        attempt whose reply was lost. Raises IdCounterBound, IdCounterDamaged and NewerFormat; it is open still then."""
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
        if self._left and self._left[-1] + 1 == first:  # nobody else was faster: the new ids follow what is left
            first = self._left[0]
        else:
            self.drop()
        self._left = range(first, made.block.last + 1)
        self._mark = made.block.mark
        self.high = max(self.high, made.block.last)
        if made.rewind is not None:
            self.rewind = made.rewind
            self.rewinds += 1
