"""How much a channel still takes, as far as one client knows, and what a transaction writes to take some of it."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple

from leases import Changed, Compare, Delete, KeyValue, Put

from ._keys import DEAD
from ._records import Total, encode_packed, read

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from random import Random

    from leases import Action, Answer, Change

    from ._keys import ChannelKeys
    from ._limits import TransactionLimits
    from ._records import Meta

WHOLE_CHANNEL: Final = "all"
"""The scope of a capacity that is the whole channel's."""

SHARDS: Final = 256
"""Places where capacity can be that was taken ahead."""

MIN_BLOCK: Final = 4
"""Messages for which it is worth while to take capacity ahead."""

REUSE_PROBABILITY: Final = 0.75
"""How likely it is that who competes with others goes where there is capacity already."""

_ABSENT: Final = (Total(), 0)


class CounterWrite(NamedTuple):
    """What a key of the capacity will hold, and when it was last written. None: it is deleted."""

    key: str
    revision: int
    total: Total | None


class CapacityTracker:
    """What is known of the capacity in a channel.

    Every key that counts what was taken is written with a compare, so that two clients never take the same capacity. What
    was freed may be old version: then there is more capacity than it seems, never less.

    Clients that enable_blocks for one counter hold each other up. Where they do, each takes some capacity ahead, and puts it into
    a shard where it finds it the next time. It belongs to nobody: when the rest is used up, everybody takes from there.
    So there is nothing to be given back, and nothing is lost with a client.
    """

    def __init__(self, store: str, keys: ChannelKeys, meta: Meta, limits: TransactionLimits, random: Random) -> None:
        self.limits: TransactionLimits = limits
        self._random = random
        self.is_limited: bool = meta.capacity is not None or meta.capacity_bytes is not None
        self.per_sub: bool = meta.scope == "sub-channel"
        self.is_stale: bool = False
        """Whether all is to be read anew."""
        self.version: int = 0
        """Grows whenever something is learnt."""
        self._store = store
        self._keys = keys
        self._lease = meta.shared_lease
        self._count = inf if meta.capacity is None else meta.capacity
        self._size = inf if meta.capacity_bytes is None else meta.capacity_bytes
        self._known: dict[str, tuple[Total, int]] = {}  # and when it was written
        self._freed: Total = Total()  # the sum over all sub-channels
        self._spare: dict[str, Total] = {}  # shards with capacity
        self._prefixes: tuple[str, str] = (keys.freed(""), keys.spare(""))
        self._reserves_blocks: bool = False
        self._has_seen: bool = False  # whether all shards are known
        self._shard: str = self._random_shard()

    def _random_shard(self) -> str:
        """Mostly one with capacity. If nobody tried others, there would never be more of these."""
        if self._spare and self._random.random() < REUSE_PROBABILITY:
            return self._random.choice(list(self._spare))
        return self._keys.spare(str(self._random.randrange(SHARDS)))

    # ---------------------------------------------------------------- what there is

    def learn(self, items: Iterable[KeyValue]) -> None:
        """What keys under the capacity's prefix hold. Old version changes nothing."""
        for item in items:
            if self._known.get(item.key, _ABSENT)[1] < item.mod_revision and item.key != self._keys.freed(DEAD):
                self._note(item.key, read(Total, self._store, item), item.mod_revision)

    def replace_all(self, items: Iterable[KeyValue], revision: int) -> None:
        """All that was there at this revision."""
        there = {item.key: item for item in items}
        for key in [key for key, (_, written) in self._known.items() if written <= revision and key not in there]:
            self._drop(key)
        self.learn(there.values())
        self.is_stale = False
        self._has_seen = True

    def follow(self, changes: Iterable[Change]) -> None:
        """What has changed since."""
        for change in changes:
            if isinstance(change, Changed):
                self.learn((change.item,))
            elif self._known.get(change.key, _ABSENT)[1] < change.revision:
                self._drop(change.key)

    def forget(self) -> None:
        """All is to be learnt anew."""
        for key in list(self._known):
            self._drop(key)
        self.is_stale = True

    def _note(self, key: str, total: Total, revision: int) -> None:
        freed, spare = self._prefixes
        if key.startswith(freed):
            before = self._known.get(key, _ABSENT)[0]
            self._freed.count += total.count - before.count
            self._freed.size += total.size - before.size
        elif key.startswith(spare):
            if total.count:
                self._spare[key] = total
            else:
                self._spare.pop(key, None)
        self._known[key] = (total, revision)
        self.version += 1

    def _drop(self, key: str) -> None:
        if key in self._known:
            self._note(key, Total(), 0)
            del self._known[key]

    # ---------------------------------------------------------------- how much is left

    def scope(self, sub: str) -> str:
        """Where the messages of a sub-channel count."""
        return sub if self.per_sub else WHOLE_CHANNEL

    def left(self, sub: str) -> tuple[float, float]:
        """How many messages, and bytes, there is capacity for in a sub-channel."""
        count, size = self._unreserved(self.scope(sub))
        if self._spare:
            count += sum(total.count for total in self._usable_shards().values())
        return count, size

    @property
    def is_low(self) -> bool:
        """Whether so much was taken that it is time to ask what was freed."""
        return not self.per_sub and self._unreserved(WHOLE_CHANNEL)[0] < self._count / 2

    def is_current(self, sub: str) -> Compare:
        """Return a compare that holds if no other client has reserved capacity for `sub` since it was last read."""
        key = self._keys.taken(self.scope(sub))
        return Compare.unmodified(key, self._known.get(key, _ABSENT)[1])

    def _unreserved(self, scope: str) -> tuple[float, float]:
        """What nobody has taken, not even ahead."""
        taken = self._known.get(self._keys.taken(scope), _ABSENT)[0]
        freed = self._known.get(self._keys.freed(scope), _ABSENT)[0] if self.per_sub else self._freed
        return max(0, self._count - taken.count + freed.count), max(0, self._size - taken.size + freed.size)

    def _usable_shards(self) -> Mapping[str, Total]:
        """Places with capacity, as many as one transaction may write to; the own one first."""
        if len(self._spare) <= self.limits.keys:
            return self._spare
        own = {self._shard: self._spare[self._shard]} if self._shard in self._spare else {}
        return own | dict(list(self._spare.items())[: self.limits.keys - 1])

    # ---------------------------------------------------------------- taking some

    def take(self, scope: str, count: int, size: int) -> list[CounterWrite]:
        """What is written to take capacity for so many messages and bytes, of which there is enough."""
        own = self._known.get(self._shard, _ABSENT)
        if own[0].count >= count and not self.per_sub:
            return [self._write(self._shard, own[0].count - count, own[0].size - size)]
        free = self._unreserved(scope)[0]
        emptied = {self._shard: own[0]} if own[1] and not self.per_sub else {}
        lacking = count - own[0].count if emptied else count
        for shard, total in self._usable_shards().items() if lacking > free else ():
            if shard != self._shard:
                emptied[shard] = total
                lacking -= total.count
            if lacking <= free:
                break
        ahead = self._ahead(free - lacking)
        taken = self._known.get(self._keys.taken(scope), _ABSENT)[0]
        filled = self._shards_to_fill() if ahead else []
        count += taken.count + ahead * len(filled) - sum(total.count for total in emptied.values())
        size += taken.size - sum(total.size for total in emptied.values())
        writes = [CounterWrite(shard, self._known[shard][1], None) for shard in emptied if shard not in filled]
        writes += [self._write(shard, ahead, 0) for shard in filled]
        return [self._write(self._keys.taken(scope), count, size), *writes]

    def _ahead(self, free: float) -> int:
        """For how many messages more capacity is taken. None where bytes are limited: messages may differ much."""
        if not self._reserves_blocks or self.per_sub or self._size != inf or free == inf:
            return 0
        ahead = int(free) // SHARDS
        return ahead if ahead >= MIN_BLOCK else 0

    def _shards_to_fill(self) -> list[str]:
        """The own shard, and others without capacity, if it is known which have none."""
        some = self._random.sample(range(SHARDS), self.limits.keys // 2) if self._has_seen else []
        shards = [self._keys.spare(str(number)) for number in some]
        return [self._shard, *(one for one in shards if one != self._shard and one not in self._known)]

    def _write(self, key: str, count: int, size: int) -> CounterWrite:
        return CounterWrite(key, self._known.get(key, _ABSENT)[1], Total(count=count, size=size))

    def action(self, write: CounterWrite) -> Action:
        """It, as a part of a transaction."""
        return (
            Delete(write.key) if write.total is None else Put(write.key, encode_packed(write.total), lease=self._lease)
        )

    def committed(self, writes: Iterable[CounterWrite], revision: int) -> None:
        """That transaction was done."""
        for write in writes:
            if write.total is None:
                self._drop(write.key)
            elif self._known.get(write.key, _ABSENT)[1] < revision:
                self._note(write.key, write.total, revision)

    def on_conflict(self, compares: Iterable[Compare], answers: Mapping[str, Answer]) -> bool:
        """A transaction was not done: take the keys of the capacity as they are. Whether others have written to them."""
        met = False
        for compare in compares:
            if not compare.key.startswith(self._keys.room):
                continue
            answer = answers[compare.key]
            found = answer if isinstance(answer, KeyValue) else None
            if compare.operand == (found.mod_revision if found else 0):
                continue
            met = met or bool(compare.operand)
            if found is not None:
                self.learn((found,))
            elif compare.key.startswith(self._prefixes[1]):
                self._drop(compare.key)
            else:
                self.forget()  # somebody has deleted the count: it begins anew
        if met:
            self._shard = self._random_shard()
        return met

    def enable_blocks(self) -> None:
        """Others take capacity at the same time, again and again: take some ahead."""
        self._reserves_blocks = True


class CapacityReservation:
    """The capacity that one transaction takes, for all that it puts."""

    __slots__ = ("_capacity", "_sums", "writes")

    def __init__(self, capacity: CapacityTracker) -> None:
        self.writes: list[CounterWrite] = []
        self._capacity = capacity
        self._sums: dict[str, tuple[int, int]] = {}

    def left(self, sub: str) -> tuple[float, float]:
        """The messages and bytes that there is capacity for besides."""
        count, size = self._capacity.left(sub)
        taken = self._sums.get(self._capacity.scope(sub), (0, 0))
        return count - taken[0], size - taken[1]

    @property
    def is_used_up(self) -> bool:
        """Whether it is sure that nothing more can be put."""
        return self._capacity.is_limited and not self._capacity.per_sub and self.left("")[0] < 1

    def add(self, sub: str, count: int, size: int) -> None:
        """Take capacity for so many messages and bytes more, or give it back."""
        scope = self._capacity.scope(sub)
        taken = self._sums.get(scope, (0, 0))
        self._sums[scope] = (taken[0] + count, taken[1] + size)

    def plan(self) -> tuple[list[Compare], list[Action]]:
        """What the transaction compares and writes for it; nothing if there is no limit."""
        if not self._capacity.is_limited:
            return [], []
        self.writes = [
            write for scope, sums in self._sums.items() if sums[0] for write in self._capacity.take(scope, *sums)
        ]
        return (
            [Compare.unmodified(write.key, write.revision) for write in self.writes],
            [self._capacity.action(write) for write in self.writes],
        )

    def done(self, revision: int) -> None:
        """It was done."""
        self._capacity.committed(self.writes, revision)
