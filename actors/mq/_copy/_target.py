"""Write the copy of one channel under new leases, verify it, and publish it in one transaction.

A copy has no `Meta` and no name until it is published, so nobody can list or join it. Its first key is a `Marker`,
which every later write compares. With that, the next run can fence and delete an unfinished copy, or recognize a
finished one.

If its id is taken in the target, a named channel gets a new one, and an unnamed channel fails the copy. A TTL below the
target's minimum is raised.

`ContentReader` reads records and payloads in chunks of bounded size, and summarizes them for the verification.
A corrupt batch or offsets record is copied as it is.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from typing import Final

import attrs
import msgspec
import trio

from actors.mq._channel._configure import CAPACITY_UNSET
from actors.mq._channel._keys import DEAD, ChannelKeys, ids_name, name_key
from actors.mq._channel._limits import PrefixScan, TransactionLimits, oldest_keys, split_by_size
from actors.mq._channel._records import Batch, Meta, PayloadRef, encode_json, read
from actors.mq._channel._retention import ensure_lease, revoke_lease
from actors.mq._channel._settings import FOREVER, backlog_lease, needs_long_leases
from actors.mq._stats._inspector import list_channels
from leases import (
    NO_LEASE,
    Compare,
    DeletePrefix,
    Get,
    IdAllocator,
    KeyValue,
    LeasesError,
    Put,
    RecordDamaged,
    ValueTooLarge,
)
from lifecycle._util._environment import id_random
from lifecycle._util._struct import Struct, replace
lazy from leases import CoordinationStore
lazy from leases.payload import Parts

from ._source import CopyFailed, SourceChannel, Stores, is_durable

_MOVED: Final = re.compile(r"/moved-[^/~]+")

_PAYLOAD_BYTES: Final = 8 * 1024**2
"""Bytes of payloads in memory at a time, unless one is larger."""

_PAYLOADS_PER_CALL: Final = 256
_LETTERS_PER_CALL: Final = 16

Record = tuple[str, bytes]
"""A key without its channel's root, and its value."""


class Marker(Struct, frozen=True):
    """The id, name and `SourceChannel.version` of a copy's source, and the copy's own payload lease."""

    channel: int
    name: str | None
    source_lease: int
    version: tuple[int, int]
    payload_lease: int


async def find_markers(store: CoordinationStore, cluster: str) -> dict[int, Marker]:
    """Return the markers of the finished and unfinished copies in a cluster, by channel id."""
    found: dict[int, Marker] = {}
    for _, channel in await list_channels(store, cluster):
        if (item := await store.get(ChannelKeys.of(cluster, channel).copy)) is not None:
            try:
                found[channel] = msgspec.json.decode(item.value, type=Marker)
            except msgspec.MsgspecError as error:
                raise RecordDamaged(store.uid, item.key, "it is not a valid record of a copy") from error
    return found


class ChannelCopy:
    """The copy of `source` in `target`. `id` and `meta` are those that it has there."""

    def __init__(self, source: SourceChannel, target: Stores) -> None:
        self.source: SourceChannel = source
        self.name: tuple[str, str | None] = source.cluster, source.meta.name
        self.id: int = source.snapshot.id
        self.existed: bool = False
        """Whether an earlier run has already published it."""
        self.meta: Meta = replace(
            source.meta,
            ttl=max(source.meta.ttl, target.control.limits.min_ttl, target.payloads.limits.min_ttl),
            shared_lease=id_random().randrange(1, 2**62),
            payload_lease=id_random().randrange(1, 2**62),
            payload_store=target.payloads.uid,
            payload_aliases=(),
            retired_lease=0,
        )
        if needs_long_leases(self.meta) and (source.snapshot.messages or source.snapshot.dead_letters.messages):
            self.meta = replace(self.meta, retention=FOREVER, empty_retention=self.meta.empty_retention or 0)
        self._target: Stores = target
        self._marker: Marker = Marker(
            self.id, source.meta.name, source.meta.shared_lease, source.version, self.meta.payload_lease
        )
        self._unfinished: dict[int, Marker] = {}  # left by earlier runs
        self._written: Summary = Summary()

    @property
    def _keys(self) -> ChannelKeys:
        return ChannelKeys.of(self.source.cluster, self.id)

    async def check(self, markers: dict[int, Marker], *, has_queue: bool) -> None:
        """Look for an earlier copy, and raise `CopyFailed` if another channel is in the way. Writes nothing.

        `has_queue` says whether the target has a job queue of this name that is no part of the copy.
        """
        control, source, own = self._target.control, self.source, self._marker
        for channel, marker in markers.items():
            if (marker.channel, marker.name) == (own.channel, own.name):
                if await control.get(ChannelKeys.of(source.cluster, channel).meta) is None:
                    self._unfinished[channel] = marker
                elif (marker.source_lease, marker.version) == (own.source_lease, own.version):
                    self.id, self.existed = channel, True
                    return
        item = await control.get(self._keys.meta)
        if item is not None and read(Meta, control.uid, item).shared_lease == source.meta.shared_lease:
            raise CopyFailed("the target is the source itself, or was restored from it; give another store")
        if own.name is None:
            is_taken = self.id not in self._unfinished and await self._has_keys()
        else:
            is_taken = has_queue or await self._name_revision() is None
        if is_taken:
            raise CopyFailed(
                f"the target already has {source.label}; delete it there with --delete, or copy the others by name"
            )

    async def begin(self) -> None:
        """Delete unfinished earlier copies, and create the leases and the marker. Raise the id counter first."""
        control, cluster = self._target.control, self.source.cluster
        for channel, marker in self._unfinished.items():
            await self._discard(ChannelKeys.of(cluster, channel), marker)
        if self.meta.name is not None and await self._has_keys():
            self.id = await IdAllocator(control, ids_name(cluster), lease=NO_LEASE, block=1).next()
        await ensure_lease(control, self.meta.shared_lease, self.meta)
        key = self._keys.copy
        await self._commit([Compare.absent(key)], [(key, encode_json(self._marker))])
        await ensure_lease(self._target.payloads, self.meta.payload_lease, self.meta)

    async def fill(self, source: Stores) -> None:
        """Write the source's records and payloads."""
        lease = self.source.meta.payload_lease
        await ContentReader(source, self.source.keys, lease, self._put_records, self._put_payloads).run()

    async def verify(self) -> None:
        """Read everything back. Raises `CopyFailed` unless it matches the source."""
        found = Summary()

        async def add_records(records: list[Record]) -> None:
            found.add_records(records)

        async def add_payloads(payloads: dict[str, Parts]) -> None:
            found.add_payloads(payloads)

        await ContentReader(self._target, self._keys, self.meta.payload_lease, add_records, add_payloads).run()
        if found != self._written:
            raise CopyFailed(
                f"the copy of {self.source.label} has {found}, but the source has {self._written}; check that the "
                "target evicts no data, and run the command again"
            )

    async def publish(self) -> None:
        """Make the channel visible."""
        await self._target.payloads.time_to_live(self.meta.payload_lease)  # raises LeaseNotFound if they were lost
        compares, writes = [self._is_ours], [(self._keys.meta, encode_json(self.meta))]
        if self.meta.name is not None:
            key = name_key(self.source.cluster, self.meta.name)
            compares.append(Compare.unmodified(key, await self._name_revision() or 0))
            writes.append((key, b"%d" % self.id))
        await self._commit(compares, writes)

    async def keep_alive(self) -> None:
        """Renew the leases until cancelled, because the copy may take longer than they last."""
        while True:
            await trio.sleep(self.meta.lifetime / 3)
            with suppress(LeasesError):  # if a lease expires, the next write reports that
                await self.renew()

    async def renew(self) -> None:
        """Restart the lifetime of the leases."""
        await self._target.control.keep_alive([self.meta.shared_lease])
        await self._target.payloads.keep_alive([self.meta.payload_lease])

    async def abandon(self) -> None:
        """Delete the copy, unless it was published."""
        await self._discard(self._keys, self._marker)

    # -- internals

    @property
    def _is_ours(self) -> Compare:
        return Compare.value_is(self._keys.copy, encode_json(self._marker))

    async def _has_keys(self) -> bool:
        return bool((await self._target.control.range(f"{self._keys.root}/", limit=1, keys_only=True)).items)

    async def _name_revision(self) -> int | None:
        """Return None if a channel has the name. Otherwise return the revision of its leftover key, or 0."""
        assert self.meta.name is not None
        control, cluster = self._target.control, self.source.cluster
        item = await control.get(name_key(cluster, self.meta.name))
        if item is None:
            return 0
        is_free = item.value.isdigit() and await control.get(ChannelKeys.of(cluster, int(item.value)).meta) is None
        return item.mod_revision if is_free else None

    async def _discard(self, keys: ChannelKeys, marker: Marker) -> None:
        control = self._target.control
        item = await control.get(keys.copy)
        if item is not None and msgspec.json.decode(item.value, type=Marker) == marker:
            # Changing the marker fences a publication that is still in flight.
            compares = [Compare.unmodified(item.key, item.mod_revision), Compare.absent(keys.meta)]
            fence = Put(item.key, encode_json(replace(marker, version=(0, 0))), lease=item.lease)
            if (await control.transact(compares, [fence, *map(DeletePrefix, keys.backlog)])).succeeded:
                await revoke_lease(self._target.payloads, marker.payload_lease)
                await revoke_lease(control, item.lease)

    async def _commit(self, compares: Sequence[Compare], writes: Sequence[Record]) -> None:
        shared, backlog = self.meta.shared_lease, backlog_lease(self.meta, self._target.control.uid)
        puts = [Put(key, data, lease=backlog if key.startswith(self._keys.backlog) else shared) for key, data in writes]
        if not (await self._target.control.transact([*compares, Compare.absent(self._keys.meta)], puts)).succeeded:
            raise CopyFailed(
                f"another process created or deleted {self.source.label} in the target during the copy; stop it and "
                "run the command again"
            )

    async def _put_records(self, records: list[Record]) -> None:
        records = [self._adapt(*record) for record in records]
        self._written.add_records(records)
        writes = [(f"{self._keys.root}/{suffix}", value) for suffix, value in records]
        limits = TransactionLimits.of(self._target.control.limits)
        for group in attrs.evolve(limits, keys=2 * limits.keys).split(writes, lambda one: len(one[0]) + len(one[1])):
            await self._commit([self._is_ours], group)

    def _adapt(self, suffix: str, value: bytes) -> Record:
        """Replace what has a meaning only in the source."""
        if f"{self._keys.root}/{suffix}" == self._keys.settings and value != CAPACITY_UNSET:
            return suffix, encode_json(self.meta)
        # The name of a move contains a revision. The target will reach that too, and its move would overwrite this one.
        return _MOVED.sub(r"\g<0>c", suffix), value

    async def _put_payloads(self, payloads: dict[str, Parts]) -> None:
        self._written.add_payloads(payloads)
        try:
            await self._target.payloads.put(self.meta.payload_lease, payloads)
        except ValueTooLarge as error:
            raise CopyFailed(
                f"{self.source.label} has a message that is too large for {self._target.payloads.uid}; give a payload "
                f"store such as Redis with --copy-payload-to. {error}"
            ) from error


@attrs.define
class Summary:
    """The counts of a channel's content, and a checksum that does not depend on the order."""

    records: int = 0
    payloads: int = 0
    size: int = 0
    checksum: int = 0

    def __str__(self) -> str:
        return f"{self.records} records and {self.payloads} payloads of {self.size} bytes, checksum {self.checksum:x}"

    def add_records(self, records: Iterable[Record]) -> None:
        for suffix, value in records:
            self.records += 1
            self._add(suffix, (value,))

    def add_payloads(self, payloads: Mapping[str, Parts]) -> None:
        for name, parts in payloads.items():
            self.payloads += 1
            self._add(name, parts)

    def _add(self, name: str, parts: Parts) -> None:
        digest = sha256(name.encode())
        for part in parts:
            digest.update(len(part).to_bytes(8))
            digest.update(part)
            self.size += len(part)
        self.checksum = (self.checksum + int.from_bytes(digest.digest()[:8])) % 2**64


@attrs.frozen
class ContentReader:
    """Passes on all that a channel stores except its `Meta`, its members and payloads that nothing refers to.

    Dead letters come last and oldest first, because only the order of their creation records their age. Reads are not
    pinned to a revision, which a compaction could remove during a long copy.
    """

    stores: Stores
    keys: ChannelKeys
    payload_lease: int
    on_records: Callable[[list[Record]], Awaitable[None]]
    on_payloads: Callable[[dict[str, Parts]], Awaitable[None]]

    async def run(self) -> None:
        """Read everything. Raises `NewerFormat`, `RecordDamaged` for a corrupt payload, and store errors."""
        control, keys = self.stores.control, self.keys
        scan, dead = PrefixScan(control, f"{keys.root}/"), keys.log(DEAD)
        while scan.has_more:
            items = await scan.next()
            await self._pass_on([item for item in items if not item.key.startswith(dead)])
        letters = [key for _, key in await oldest_keys(control, dead)]
        for start in range(0, len(letters), _LETTERS_PER_CALL):
            result = await control.transact((), [Get(key) for key in letters[start : start + _LETTERS_PER_CALL]])
            run: list[KeyValue] = []
            for item in result.answers:
                if isinstance(item, KeyValue):
                    if run and item.key < run[-1].key:  # letters that share a revision are ordered by key
                        await self._pass_on(run)
                        run = []
                    run.append(item)
            await self._pass_on(run)

    async def _pass_on(self, items: Sequence[KeyValue]) -> None:
        keys, references = self.keys, (one for item in items for one in self._references(item).items())
        for group in split_by_size(references, lambda one: one[1], _PAYLOAD_BYTES, _PAYLOADS_PER_CALL):
            # Those of the acknowledged messages in an unfinished batch are missing.
            if found := await self.stores.payloads.get(self.payload_lease, [name for name, _ in group]):
                await self.on_payloads(found)
        own = keys.meta, keys.copy
        records = [(item.key.removeprefix(f"{keys.root}/"), item.value) for item in items if item.key not in own]
        await self.on_records([record for record in records if is_durable(record[0])])

    def _references(self, item: KeyValue) -> dict[str, int]:
        """Return the names and sizes of the payloads that a record refers to."""
        sizes: dict[str, int] = {}
        if item.key.startswith(self.keys.logs):
            try:
                batch = read(Batch, self.stores.control.uid, item)
            except RecordDamaged:  # It is copied as it is, and consumers skip it there too.
                return sizes
            for body in batch.bodies:
                if isinstance(body, PayloadRef) and (name := body.name or batch.bundle):
                    sizes[name] = sizes.get(name, 0) + body.size
        return sizes
