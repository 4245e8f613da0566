"""Build channel snapshots from a store, without writing or holding a lease.

A sub-channel's backlog is measured from each producer's first and last batch, so the log is never read in full.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from math import inf
from typing import Final

import attrs

from actors.mq._channel._keys import BITMAP_SEPARATOR, DEAD, ChannelKeys, name_key, producer_of
from actors.mq._channel._members import sub_order
from actors.mq._channel._records import AckBitmap, Batch, MemberRecord, Meta, Offsets, SubChannelRecord, Total, size_of
from actors.mq._channel._retention import has_lease
from actors.mq._channel._settings import ChannelSettings, settings_of
from actors.mq._consumer._progress import ProducerProgress
from actors.mq._errors import ChannelNotFound, SettingRefused
from leases import Compacted, KeyValue
lazy from leases import CoordinationStore, PayloadStore, PayloadUsage

from ._local import age_of
from ._revision_reader import LAST, RevisionReader
from ._snapshots import ChannelSnapshot, DeadLettersSnapshot, MemberSnapshot, OffsetSnapshot, SubChannelSnapshot

_CHANNEL_KEY: Final = re.compile(r"(?s)channels/(.*?)/([0-9]{1,19})/((meta|copy|dropped)$|(log|offsets|room|roster)/)")

_MAX_ATTEMPTS: Final = 3  # a compaction during a read restarts it

_DELAYED_PAGE: Final = 16
_MAX_DELAYED_PAGES: Final = 8

MAX_NUMBER: Final = 2**60 - 1
"""The highest batch number that the search considers."""


async def list_channels(store: CoordinationStore, cluster: str | None) -> list[tuple[str, int]]:
    """Return the cluster and id of each channel that has keys, in one cluster or in all."""
    prefix, found = "channels/" if cluster is None else f"channels/{cluster}/", list[tuple[str, int]]()
    after = ""
    while items := (await store.range(prefix, limit=1, keys_only=True, after=after)).items:
        after = items[0].key
        if match := _CHANNEL_KEY.match(after):
            found.append((match[1], int(match[2])))
            after = f"channels/{match[1]}/{match[2]}/{LAST}"
    return sorted(one for one in found if cluster in (None, one[0]))


class ChannelInspector:
    """Reads the channels of one cluster. `now` returns wall-clock time, and `payloads` is optional."""

    def __init__(
        self, store: CoordinationStore, cluster: str, now: Callable[[], float], payloads: PayloadStore | None = None
    ) -> None:
        self._store: CoordinationStore = store
        self._cluster: str = cluster
        self._now: Callable[[], float] = now
        self._payloads: PayloadStore | None = payloads

    async def channels(self) -> list[ChannelSnapshot]:
        """Return all channels, ordered by id."""
        snapshots = [await self.find(channel) for _, channel in await list_channels(self._store, self._cluster)]
        return [snapshot for snapshot in snapshots if snapshot is not None]

    async def channel(self, target: str | int) -> ChannelSnapshot:
        """Return one channel by name or id. Raises `ChannelNotFound`."""
        channel = target if isinstance(target, int) else await self.named(target)
        snapshot = None if channel is None else await self.find(channel)
        if snapshot is None:
            raise ChannelNotFound(str(target) if isinstance(target, int) else repr(target))
        return snapshot

    async def named(self, name: str) -> int | None:
        """Return the id that a name refers to, or None."""
        item = await self._store.get(name_key(self._cluster, name))
        return int(item.value) if item is not None and item.value.isdigit() else None

    # -- snapshots

    async def find(self, channel: int) -> ChannelSnapshot | None:
        """Return a channel's snapshot, or None if it no longer exists."""
        for _ in range(_MAX_ATTEMPTS - 1):
            try:
                return await self._read(channel)
            except Compacted:  # retry at a newer revision
                continue
        return await self._read(channel)

    async def _read(self, channel: int) -> ChannelSnapshot | None:
        reader, keys, now = RevisionReader(self._store), ChannelKeys.of(self._cluster, channel), self._now()
        roster = _Roster(reader, keys, await reader.items(keys.roster))
        item = await reader.get(keys.meta)
        if item is None and (not (roster.subs or reader.damaged) or await reader.get(keys.copy) is not None):
            return None
        meta = None if item is None else reader.read(Meta, item)
        room = _Totals(reader, keys, await reader.items(keys.room))
        subs = await _subs(reader, keys, roster, room, now)
        count, size = room.left()
        return ChannelSnapshot(
            id=channel,
            name=None if meta is None else meta.name,
            settings=None if meta is None else _settings(reader, keys, meta),
            age=max(0.0, now - meta.since) if meta is not None and meta.since else None,
            revision=reader.revision,
            messages=count,
            size=size,
            in_hand=sum(sub.in_hand for sub in subs),
            oldest=max((sub.oldest for sub in subs if sub.oldest is not None), default=None),
            producers=tuple(roster.producers),
            consumers=tuple(roster.consumers),
            subs=subs,
            dead_letters=await _dead_letters(reader, keys, roster.owners.get(DEAD), now),
            damaged=reader.report(),
            payloads=None if meta is None else await self._stored(meta),
            finished=sum(total.count for total in room.freed.values()),
        )

    async def _stored(self, meta: Meta) -> PayloadUsage | None:
        """Return the channel's payload usage, or None unless its payload store was given."""
        if self._payloads is None or not await has_lease(self._payloads, meta.payload_lease):
            return None
        return await self._payloads.usage(meta.payload_lease)


# -- parts of a channel


class _Roster:
    """A decoded member list."""

    def __init__(self, reader: RevisionReader, keys: ChannelKeys, items: Iterable[KeyValue]) -> None:
        self.subs: dict[str, bool] = {}
        self.owners: dict[str, str] = {}
        self.producers: list[MemberSnapshot] = []
        self.consumers: list[MemberSnapshot] = []
        for item in sorted(items, key=lambda item: item.create_revision):
            kind, _, name = item.key.removeprefix(keys.roster).partition("/")
            if kind == "owners":
                self.owners[name] = item.value.decode(errors="replace")
            elif kind == "subs":
                sub = reader.read(SubChannelRecord, item)
                if sub is not None:
                    self.subs[name] = not sub.closing
            elif kind in ("producers", "consumers"):
                role = reader.read(MemberRecord, item)
                if role is not None:
                    members = self.producers if kind == "producers" else self.consumers
                    members.append(MemberSnapshot(name, role.instance, role.weight, role.since))


class _Totals:
    """The decoded capacity counters."""

    def __init__(self, reader: RevisionReader, keys: ChannelKeys, items: Iterable[KeyValue]) -> None:
        self.taken: list[Total] = []
        self.spare: list[Total] = []
        self.freed: dict[str, Total] = {}
        for item in items:
            total = reader.read(Total, item)
            if total is None:
                continue
            if item.key.startswith(keys.taken("")):
                self.taken.append(total)
            elif item.key.startswith(keys.spare("")):
                self.spare.append(total)
            elif item.key != keys.freed(DEAD):  # dead letters use no capacity
                self.freed[item.key.removeprefix(keys.freed(""))] = total

    def left(self) -> tuple[int, int]:
        """Return the unfinished messages and bytes."""
        freed = [*self.freed.values(), *self.spare]
        count = sum(total.count for total in self.taken) - sum(total.count for total in freed)
        size = sum(total.size for total in self.taken) - sum(total.size for total in freed)
        return max(0, count), max(0, size)


async def _subs(
    reader: RevisionReader, keys: ChannelKeys, roster: _Roster, room: _Totals, now: float
) -> tuple[SubChannelSnapshot, ...]:
    """Return snapshots of the sub-channels, in order."""
    offsets, found = await _offsets(reader, f"{keys.root}/offsets/"), list[SubChannelSnapshot]()
    for name, is_open in sorted(roster.subs.items(), key=lambda sub: sub_order(sub[0])):
        log, owner = await read_log(reader, keys.log(name)), roster.owners.get(name)
        progress = offsets.get(name, {})
        rows = _by_producer(_rows(log, {producer: each.offsets for producer, each in progress.items()}))
        due = [
            await _first_due(reader, keys.log(name), logged, progress.get(producer) or ProducerProgress(producer), now)
            for producer, logged in log.items()
        ]
        sub = SubChannelSnapshot(
            name=name,
            is_open=is_open,
            owner=owner,
            messages=sum(row.put - row.done for row in rows),
            size=sum(row.size for row in rows),
            in_hand=0 if owner is None or name not in room.freed else room.freed[name].in_flight,
            oldest=age_of(min(due, default=inf), now),
            offsets=rows,
        )
        found.append(sub)
    return tuple(found)


async def _offsets(reader: RevisionReader, prefix: str) -> dict[str, dict[str, ProducerProgress]]:
    """Return the stored progress by sub-channel and producer."""
    found: dict[str, dict[str, ProducerProgress]] = {}
    for item in await reader.items(prefix):
        sub, _, name = item.key.removeprefix(prefix).partition("/")
        producer, is_bitmap, block = name.partition(BITMAP_SEPARATOR)
        if is_bitmap:
            bitmap, progress = reader.read(AckBitmap, item), found.get(sub, {}).get(producer)
            if bitmap is not None and progress is not None and block.isdecimal():
                progress.bitmaps[int(block)] = int.from_bytes(bitmap.bits, "little")
        elif (offsets := reader.read(Offsets, item)) is not None:
            found.setdefault(sub, {})[producer] = ProducerProgress(producer, offsets)
    return found


async def _first_due(
    reader: RevisionReader, prefix: str, logged: LogRange, progress: ProducerProgress, now: float
) -> float:
    """Return when a producer's first message became due. Behind many delayed batches, it reads only the last one."""
    if not logged.has_delays and not progress.offsets.due:
        return logged.at
    own, due, after = f"{prefix}{progress.producer}/0", inf, ""

    def add(item: KeyValue) -> float:
        """Return the time of the batch's put."""
        nonlocal due
        if (first := _number(reader, item)) is None or (batch := reader.read(Batch, item)) is None:
            return -inf
        due = min(due, progress.first_due(first, len(batch.bodies), batch.at, batch.traits, now))
        return batch.at

    for _ in range(_MAX_DELAYED_PAGES):
        page = await reader.page(own, limit=_DELAYED_PAGE, after=after)
        if max(map(add, page.items), default=inf) >= due or not page.more:
            return due
        after = page.items[-1].key
    if (last := await reader.get(logged.last_key)) is not None:
        add(last)
    return due


def _rows(log: Mapping[str, LogRange], offsets: Mapping[str, Offsets]) -> Iterable[OffsetSnapshot]:
    for producer in sorted({*log, *offsets}):
        logged, stored = log.get(producer), offsets.get(producer)
        if stored is None:
            assert logged is not None, "it is in one of them"
            yield OffsetSnapshot(producer, logged.put, logged.first, logged.size - logged.before)
            continue
        # The newest batches may already be finished and deleted.
        put, size = max((stored.put, stored.put_size), (0, 0) if logged is None else (logged.put, logged.size))
        yield OffsetSnapshot(producer, put, stored.count, size - stored.size)


def _by_producer(rows: Iterable[OffsetSnapshot]) -> tuple[OffsetSnapshot, ...]:
    """Add the rows of moved messages to those of their producers."""
    totals: dict[str, OffsetSnapshot] = {}
    for row in rows:
        producer = producer_of(row.producer)
        total = totals.get(producer, OffsetSnapshot(producer, 0, 0, 0))
        totals[producer] = OffsetSnapshot(producer, total.put + row.put, total.done + row.done, total.size + row.size)
    return tuple(totals.values())


def _settings(reader: RevisionReader, keys: ChannelKeys, meta: Meta) -> ChannelSettings | None:
    try:
        return settings_of(meta)
    except SettingRefused as error:
        reader.damaged[keys.meta] = str(error)
        return None


def _oldest(log: Mapping[str, LogRange], now: float) -> float | None:
    return max((max(0.0, now - logged.at) for logged in log.values()), default=None)


async def _dead_letters(
    reader: RevisionReader, keys: ChannelKeys, owner: str | None, now: float
) -> DeadLettersSnapshot:
    """Summarize the dead letters, each of which is one key."""
    item = await reader.get(keys.dropped)
    total = None if item is None else reader.read(Total, item)
    dropped = 0 if total is None else total.count
    page = await reader.page(keys.log(DEAD), limit=1, keys_only=True)
    oldest = _oldest(await read_log(reader, keys.log(DEAD)), now) if page.items else None
    return DeadLettersSnapshot(page.count, oldest, owner, dropped)


@attrs.frozen
class LogRange:
    """The extent of one producer's batches.

    The oldest starts at number `first`, after `before` bytes, and was put at time `at`. In total the producer has put
    `put` messages of `size` bytes.
    """

    first: int
    before: int
    at: float
    put: int
    size: int
    has_delays: bool = attrs.field(default=False, eq=False)
    """Whether the oldest has a delayed message."""
    last_key: str = attrs.field(default="", eq=False)


async def read_log(reader: RevisionReader, prefix: str) -> dict[str, LogRange]:
    """Return the extent of each producer's batches under `prefix`, in up to about 2 log n calls per producer.

    A producer whose first or last batch is corrupt is omitted.
    """
    found: dict[str, LogRange] = {}
    page = await reader.page(prefix, limit=2)
    while page.items:
        first, *others = page.items
        producer = first.key.removeprefix(prefix).rpartition("/")[0]
        own = f"{prefix}{producer}/0"  # batch numbers start with 0, which excludes the producer's moved messages
        last: KeyValue | None = first
        if others and first.key.startswith(own) and others[0].key.startswith(own):
            last = await _last(reader, own, others[0]) if page.more else others[0]
        logged = None if last is None else _range_of(reader, first, last)
        if logged is not None:
            found[producer] = logged
        page = await reader.page(prefix, limit=2, after=max(own + LAST, first.key))
    return found


def _range_of(reader: RevisionReader, first: KeyValue, last: KeyValue) -> LogRange | None:
    low, high = _number(reader, first), _number(reader, last)
    head = reader.read(Batch, first)
    tail = head if last is first else reader.read(Batch, last)
    if low is None or high is None or head is None or tail is None:
        return None
    size = tail.before + sum(map(size_of, tail.bodies))
    has_delays = any(each.due for each in (head.traits or {}).values())
    return LogRange(low, head.before, head.at, high + len(tail.bodies), size, has_delays, last.key)


async def _last(reader: RevisionReader, own: str, known: KeyValue) -> KeyValue | None:
    """Find a producer's last batch by exponential and then binary search. Return None if a key is corrupt."""
    page = await reader.page(own, limit=1, after=known.key, keys_only=True)
    if not page.items:
        return known
    step = max(0, page.count - 3)  # close, if the batches are consecutive single messages
    low, high = _number(reader, known), None
    while low is not None and low != high:
        at = min(low + step, MAX_NUMBER) if high is None else (low + high) // 2
        page = await reader.page(own, limit=1, after=f"{own}{at:015x}", keys_only=True)
        if not page.items:
            high = at
            continue
        low = _number(reader, page.items[0])
        if not page.more:
            break
        step = 2 * step + 1
    return None if low is None else await reader.get(f"{own}{low:015x}")


def _number(reader: RevisionReader, item: KeyValue) -> int | None:
    """Parse the first message number from a batch's key."""
    try:
        return int(item.key.rpartition("/")[2], 16)
    except ValueError:
        reader.damaged[item.key] = "invalid batch key: it does not end with a number"
        return None
