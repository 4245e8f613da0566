"""Capacity accounting: a client's view of the counters, and the writes that reserve capacity.

Producers in many processes must not exceed a channel's capacity. One counter of the backlog would make every put
conflict with every ack, so there are two kinds, which normally only grow:

- *Taken* counts all that producers have ever reserved. A put raises it by compare-and-swap.
- *Freed* counts what consumers have finished, for each sub-channel.

The free capacity is the limit, minus taken, plus freed. An outdated value of freed is too low, and so is safe.

Busy producers would still conflict on taken. A producer then raises it by more than it needs, and stores the rest as
*spare* capacity: a block that is reserved but unused. Spare capacity is spread over several keys, the *shards*, so
later puts each change a different key.
"""

from collections.abc import Iterable, Mapping
from math import inf
from typing import Final, NamedTuple, cast
lazy from random import Random

from leases import Action, Answer, Change, Changed, Compare, Delete, KeyValue, Put

from ._keys import DEAD, ChannelKeys
from ._records import Meta, Total, encode_packed, read
lazy from ._limits import TransactionLimits

WHOLE_CHANNEL: Final = "all"
"""The scope name of a capacity that applies to the whole channel."""

SHARDS: Final = 256
"""The number of keys that can hold a block of capacity reserved in advance."""

MIN_BLOCK: Final = 4
"""The smallest block worth reserving, in messages."""

REUSE_PROBABILITY: Final = 0.75
"""The probability that a client picks a shard that already holds a block after a conflict."""


class _Counter(NamedTuple):
    total: Total
    revision: int


_ABSENT: Final = _Counter(Total(), 0)


class CounterWrite(NamedTuple):
    """A new value for a counter key (None deletes it), and the revision that the key must still have."""

    key: str
    revision: int
    total: Total | None


class CapacityTracker:
    """One client's view of a channel's capacity counters. Sans-I/O.

    Reservations use compare-and-swap, so two clients never reserve the same capacity. The freed counters may be stale,
    which can only understate the free capacity.

    Under contention, clients reserve blocks in advance and store them in shards, so that they stop conflicting on one
    counter. A block has no owner: any client uses it once the rest is exhausted, so a crash loses no capacity.
    While blocks could exceed the limits, which is after those have changed, every reservation writes the one counter.
    """

    def __init__(self, store: str, keys: ChannelKeys, meta: Meta, limits: TransactionLimits, random: Random) -> None:
        self.limits: TransactionLimits = limits
        self._random = random
        self.is_limited: bool = meta.capacity is not None or meta.capacity_bytes is not None
        self.per_sub: bool = meta.scope == "sub-channel"
        self.is_stale: bool = False
        """Whether all counters must be read again."""
        self.was_reset: bool = False
        """Whether a counter has gone backward or disappeared, as it does when the store is restored from a backup."""
        self.version: int = 0
        """Incremented whenever a counter changes."""
        self._store = store
        self._keys = keys
        self._lease = meta.shared_lease
        self.max_count: float = meta.capacity or inf
        self.max_size: float = meta.capacity_bytes or inf
        self._known: dict[str, _Counter] = {}
        self._freed: Total = Total()  # the sum over all sub-channels
        self._spare: dict[str, Total] = {}  # shards with capacity
        self._block_bytes: int = 0  # put through blocks; shards record them as negative sizes
        self._freed_prefix = keys.freed("")
        self._spare_prefix = keys.spare("")
        self._reserves_blocks: bool = False
        self._knows_all_shards: bool = False
        self._shard: str = self._random_shard()

    def _random_shard(self) -> str:
        """Pick a shard, usually a filled one. Sometimes picking any shard lets the number of filled ones grow."""
        if self._spare and self._random.random() < REUSE_PROBABILITY:
            return self._random.choice(list(self._spare))
        return self._keys.spare(str(self._random.randrange(SHARDS)))

    # -- updates

    def configure(self, meta: Meta) -> bool:
        """Adopt the channel's limits, and return whether they have changed."""
        limits = meta.capacity or inf, meta.capacity_bytes or inf
        if limits == (self.max_count, self.max_size):
            return False
        self.max_count, self.max_size = limits
        self.is_stale = True  # blocks that other clients reserved under the old limits count toward the new ones
        self.version += 1
        return True

    def learn(self, items: Iterable[KeyValue]) -> None:
        """Update counters from stored values, ignoring outdated ones."""
        for item in items:
            if self._known.get(item.key, _ABSENT).revision < item.mod_revision and item.key != self._keys.freed(DEAD):
                self._note(item.key, read(Total, self._store, item), item.mod_revision)

    def replace_all(self, items: Iterable[KeyValue], revision: int) -> None:
        """Apply a complete listing of the counters at `revision`."""
        listed = {item.key: item for item in items}
        for key, (_, written) in list(self._known.items()):
            # A listing that is older than a value it should include comes from a store that was restored.
            if written <= revision and (key not in listed or listed[key].mod_revision < written):
                self._drop(key)
        self.learn(listed.values())
        self.is_stale = False
        self._knows_all_shards = True

    def follow(self, changes: Iterable[Change]) -> None:
        """Apply watch events."""
        for change in changes:
            if isinstance(change, Changed):
                self.learn((change.item,))
            elif self._known.get(change.key, _ABSENT).revision < change.revision:
                self._drop(change.key)

    def forget(self) -> None:
        """Discard all counters and mark the view stale."""
        for key in list(self._known):
            self._drop(key)
        self.is_stale = True

    def _note(self, key: str, total: Total, revision: int) -> None:
        before = self._known.get(key, _ABSENT).total
        if key.startswith(self._freed_prefix):
            self._freed.count += total.count - before.count
            self._freed.size += total.size - before.size
        elif key.startswith(self._spare_prefix):
            self._block_bytes -= total.size - before.size
            if total.count:
                self._spare[key] = total
            else:
                self._spare.pop(key, None)
        self._known[key] = _Counter(total, revision)
        self.version += 1

    def _drop(self, key: str) -> None:
        if key in self._known:
            self._note(key, Total(), 0)
            del self._known[key]

    # -- free capacity

    def scope(self, sub: str) -> str:
        """Return the name of the counter that a sub-channel's messages count toward."""
        return sub if self.per_sub else WHOLE_CHANNEL

    def left(self, sub: str) -> tuple[float, float]:
        """Return the free capacity of a sub-channel, in messages and bytes."""
        count, size = self._unreserved(self.scope(sub))
        if self._spare:
            count += sum(total.count for total in self._usable_shards().values())
        return max(0, count), max(0, size - self._block_bytes)

    @property
    def is_low(self) -> bool:
        """Whether over half of the capacity appears used, so that the freed counters are worth reading."""
        return not self.per_sub and self._unreserved(WHOLE_CHANNEL)[0] < self.max_count / 2

    @property
    def has_excess_blocks(self) -> bool:
        """Whether the free capacity is in more blocks than one put can release, as after `capacity` was lowered."""
        free = self._unreserved(WHOLE_CHANNEL)[0]
        return not self.left("")[0] and free + sum(total.count for total in self._spare.values()) > 0

    def _unreserved(self, scope: str) -> tuple[float, float]:
        """Return the free messages and bytes outside the blocks, which are negative if the limits are exceeded."""
        taken = self._known.get(self._keys.taken(scope), _ABSENT).total
        freed = self._known.get(self._keys.freed(scope), _ABSENT).total if self.per_sub else self._freed
        return self.max_count - taken.count + freed.count, self.max_size - taken.size + freed.size

    def _usable_shards(self) -> Mapping[str, Total]:
        """Return as many filled shards as one transaction can write, including this client's."""
        if len(self._spare) <= self.limits.keys:
            return self._spare
        own = {self._shard: self._spare[self._shard]} if self._shard in self._spare else {}
        return own | dict(list(self._spare.items())[: self.limits.keys - 1])

    # -- reserving

    def take(self, scope: str, count: int, size: int) -> list[CounterWrite]:
        """Return the writes that reserve `count` messages and `size` bytes, which must be available."""
        own = self._known.get(self._shard, _ABSENT).total
        free = self._unreserved(scope)[0]
        # After a change of the limits, blocks may exceed them, which only the taken counter can prevent.
        are_blocks_within_limits = free >= 0 and self.max_size == inf
        if own.count >= count and are_blocks_within_limits and not self.per_sub:
            return [self._write(self._shard, own.count - count, own.size - size)]

        emptied = self._blocks_to_empty(count, free)
        added_count = count - sum(block.count for block in emptied.values())
        added_size = size - sum(block.size for block in emptied.values())
        block_size = self._block_size(free - added_count)
        filled = self._shards_to_fill() if block_size else []
        added_count += block_size * len(filled)

        key = self._keys.taken(scope)
        taken = self._known.get(key, _ABSENT).total
        writes = [self._write(key, taken.count + added_count, taken.size + added_size)]
        writes += [CounterWrite(shard, self._known[shard].revision, None) for shard in emptied if shard not in filled]
        writes += [self._write(shard, block_size, 0) for shard in filled]
        return writes

    def _blocks_to_empty(self, count: int, free: float) -> dict[str, Total]:
        """Return this client's block, and as many others as `count` messages need beyond the `free` ones."""
        emptied: dict[str, Total] = {}
        if self._shard in self._known and not self.per_sub:
            emptied[self._shard] = self._known[self._shard].total
            free += emptied[self._shard].count
        if count > free:
            for shard, block in self._usable_shards().items():
                if shard != self._shard and count > free:
                    emptied[shard] = block
                    free += block.count
        return emptied

    def _block_size(self, free: float) -> int:
        """Return the block size to reserve. It is 0 if bytes are limited, because message sizes vary too much."""
        if not self._reserves_blocks or self.per_sub or self.max_size != inf or free == inf:
            return 0
        size = int(free) // SHARDS
        return size if size >= MIN_BLOCK else 0

    def _shards_to_fill(self) -> list[str]:
        """Return this client's shard and a sample of shards that are known to be empty."""
        some = self._random.sample(range(SHARDS), self.limits.keys // 2) if self._knows_all_shards else []
        shards = [self._keys.spare(str(number)) for number in some]
        return [self._shard, *(one for one in shards if one != self._shard and one not in self._known)]

    def _write(self, key: str, count: int, size: int) -> CounterWrite:
        return CounterWrite(key, self._known.get(key, _ABSENT).revision, Total(count=count, size=size))

    def action(self, write: CounterWrite) -> Action:
        """Convert a counter write to a transaction action."""
        return (
            Delete(write.key) if write.total is None else Put(write.key, encode_packed(write.total), lease=self._lease)
        )

    def committed(self, writes: Iterable[CounterWrite], revision: int) -> None:
        """Record that `writes` were applied at `revision`."""
        for write in writes:
            if write.total is None:
                self._drop(write.key)
            elif self._known.get(write.key, _ABSENT).revision < revision:
                self._note(write.key, write.total, revision)

    def on_conflict(self, compares: Iterable[Compare], answers: Mapping[str, Answer]) -> bool:
        """Update the counters from a failed transaction. Return whether another client had changed them."""
        has_conflict = False
        for compare in compares:
            if not compare.key.startswith(self._keys.room):
                continue
            answer = answers[compare.key]
            found = answer if isinstance(answer, KeyValue) else None
            if compare.operand == (found.mod_revision if found else 0):
                continue
            has_conflict = has_conflict or bool(compare.operand)
            if found is None and compare.key.startswith(self._spare_prefix):
                self._drop(compare.key)
            elif found is None or found.mod_revision < cast("int", compare.operand):
                self.forget()
                self.was_reset = True
            else:
                self.learn((found,))
        if has_conflict:
            self._shard = self._random_shard()
        return has_conflict

    def enable_blocks(self) -> None:
        """Start reserving blocks in advance, because other clients are contending."""
        self._reserves_blocks = True


class CapacityReservation:
    """The capacity that one transaction reserves for all of its messages."""

    __slots__ = ("_capacity", "_sums", "writes")

    def __init__(self, capacity: CapacityTracker) -> None:
        self.writes: list[CounterWrite] = []
        self._capacity = capacity
        self._sums: dict[str, tuple[int, int]] = {}

    def left(self, sub: str) -> tuple[float, float]:
        """Return the messages and bytes that remain free after this reservation."""
        count, size = self._capacity.left(sub)
        taken = self._sums.get(self._capacity.scope(sub), (0, 0))
        return count - taken[0], size - taken[1]

    @property
    def is_used_up(self) -> bool:
        """Whether no further message can fit."""
        return self._capacity.is_limited and not self._capacity.per_sub and self.left("")[0] < 1

    def add(self, sub: str, count: int, size: int) -> None:
        """Reserve `count` messages and `size` bytes; negative values release them."""
        scope = self._capacity.scope(sub)
        taken = self._sums.get(scope, (0, 0))
        self._sums[scope] = (taken[0] + count, taken[1] + size)
        if not self._sums[scope][0]:
            del self._sums[scope]

    def release_blocks(self) -> None:
        """Reserve nothing, which releases excess blocks; see `CapacityTracker.has_excess_blocks`."""
        self._sums = {WHOLE_CHANNEL: (0, 0)}

    def plan(self) -> tuple[list[Compare], list[Action]]:
        """Return the compares and writes of the reservation, which are empty if capacity is unlimited."""
        if not self._capacity.is_limited:
            return [], []
        self.writes = [write for scope, sums in self._sums.items() for write in self._capacity.take(scope, *sums)]
        return (
            [Compare.unmodified(write.key, write.revision) for write in self.writes],
            [self._capacity.action(write) for write in self.writes],
        )

    def done(self, revision: int) -> None:
        """Record that the transaction was applied at `revision`."""
        self._capacity.committed(self.writes, revision)
