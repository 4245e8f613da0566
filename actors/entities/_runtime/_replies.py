"""Find the stored replies for the request IDs of one activation.

A request ID ordinarily costs one read. For a busy entity, `RequestIndex` lists the stored IDs into a Bloom filter, so
that a new ID needs no read. The filter can only cause a needless read; it never hides a stored reply.
"""

from __future__ import annotations

from collections import deque
from typing import Final, final

import attrs
from xxhash import xxh3_64_intdigest

from leases import StoreError
lazy from actors.entities._stores._protocol import EntityId

from ._loader import Loader, Lookup
from ._wakeup import Wakeup
lazy from ._context import EntityContext
lazy from ._partitions import Partition

LISTING_LIMITS: Final = {8: 256, 64: 2048, 512: 16_384}
"""When to list an entity's request IDs. Each key is a number of reads that the activation has made, and its value is
the most IDs to list at that point. If the store has more, the listing fails and the next key applies. Each limit is 32
times its key, which bounds the wasted work per request if the entity goes idle right after a listing."""

FILTER_BITS: Final = 2**24
FILTER_CAPACITY: Final = 1_000_000
"""The IDs after which a filter is replaced. By then, it mistakes 1.3% of new IDs for stored ones."""
MAX_BATCH_IDS: Final = 16_384
MAX_PENDING: Final = 1024


@final
class Replies:
    """The lookups of the unfinished calls, by request ID.

    Only this activation can store a reply for its entity, because any other writer changes the epoch. A lookup lives
    until its last call has committed, and its ID then enters the listing. So neither a new read nor the listing misses
    a write.
    """

    __slots__ = ("_entity", "_index", "_listing", "_loader", "_lookups", "_partition", "_reads")

    def __init__(self, loader: Loader, index: RequestIndex, partition: Partition, entity: EntityId) -> None:
        self._loader = loader
        self._index = index
        self._partition = partition
        self._entity = entity
        self._lookups: dict[bytes, Lookup] = {}
        self._listing: IdListing | None = None
        self._reads = 0

    def __getitem__(self, request_id: bytes) -> Lookup:
        return self._lookups[request_id]

    def acquire(self, request_id: bytes) -> None:
        """Begin the lookup for a call. Starting the read before its turn batches the lookups of a hot key."""
        lookup = self._lookups.get(request_id)
        if lookup is None:
            if self._listing is not None and self._listing.excludes(request_id):
                lookup = Lookup(self._partition, self._entity, request_id, is_done=True)
            else:
                lookup = self._loader.start(self._partition, self._entity, request_id)
                self._count_read()
            self._lookups[request_id] = lookup
        lookup.users += 1

    def release(self, request_id: bytes) -> None:
        """End the lookup for a call that has committed or was given back."""
        lookup = self._lookups[request_id]
        lookup.users -= 1
        if not lookup.users:
            del self._lookups[request_id]
            if lookup.reply is not None and self._listing is not None:
                self._listing.add(request_id)

    def _count_read(self) -> None:
        if self._listing is not None and self._listing.filter.is_full:
            self._listing, self._reads = None, 0
        self._reads += 1
        if self._reads in LISTING_LIMITS and (self._listing is None or self._listing.has_failed):
            self._listing = self._index.start(self._entity, LISTING_LIMITS[self._reads])


@final
class IdFilter:
    """A Bloom filter of request IDs. Once it is full, it frees its memory and may contain anything."""

    def __init__(self) -> None:
        self._bits = bytearray(FILTER_BITS // 8)
        self._count = 0

    @property
    def is_full(self) -> bool:
        return self._count >= FILTER_CAPACITY

    def add(self, seed: int, request_id: bytes) -> None:
        self._count += 1
        if self.is_full:
            self._bits.clear()
            return
        for bit in _positions(seed, request_id):
            self._bits[bit >> 3] |= 1 << (bit & 7)

    def may_contain(self, seed: int, request_id: bytes) -> bool:
        return self.is_full or all(self._bits[bit >> 3] >> (bit & 7) & 1 for bit in _positions(seed, request_id))


def _positions(seed: int, request_id: bytes) -> tuple[int, int]:
    digest = xxh3_64_intdigest(request_id, seed)
    return digest % FILTER_BITS, (digest >> 32) % FILTER_BITS


@attrs.define(eq=False)
class IdListing:
    """The request IDs of one activation: those that the store listed, and those that committed since it was asked."""

    entity: EntityId
    limit: int
    filter: IdFilter
    seed: int
    """Keeps entities that use the same IDs apart in the shared filter."""
    is_complete: bool = False
    has_failed: bool = False
    """Whether the store has more than `limit` IDs, or did not list them."""

    def add(self, request_id: bytes) -> None:
        if not self.has_failed:
            self.filter.add(self.seed, request_id)

    def excludes(self, request_id: bytes) -> bool:
        """Return whether the store certainly has no reply for the ID."""
        return self.is_complete and not self.filter.may_contain(self.seed, request_id)


@final
class RequestIndex:
    """Runs one read of listings at a time. No request waits for them, so a failed one is not repeated."""

    def __init__(self, context: EntityContext) -> None:
        self._context = context
        self._filter: IdFilter | None = None
        self._queue: deque[IdListing] = deque()
        self._wakeup = Wakeup()

    def start(self, entity: EntityId, limit: int) -> IdListing | None:
        """Begin to list up to `limit` IDs of an entity. Return None if too many listings are waiting."""
        if len(self._queue) >= MAX_PENDING:
            return None
        if self._filter is None or self._filter.is_full:
            self._filter = IdFilter()
        kind, key = entity
        listing = IdListing(entity, limit, self._filter, xxh3_64_intdigest(kind.encode() + key))
        self._queue.append(listing)
        self._wakeup.set()
        return listing

    async def run(self) -> None:
        while True:
            await self._wakeup.wait()
            while self._queue:
                listings, size = list[IdListing](), 0
                while self._queue and size < MAX_BATCH_IDS:
                    listings.append(self._queue.popleft())
                    size += listings[-1].limit
                await self._read(listings)

    async def _read(self, listings: list[IdListing]) -> None:
        try:
            found = await self._context.store.request_ids({each.entity: each.limit for each in listings})
        except StoreError as error:
            self._context.store_failed("list request IDs", error)
            found = {}
        else:
            self._context.store_succeeded("list request IDs")
        for listing in listings:
            if listing.entity in found:
                for request_id in found[listing.entity]:
                    listing.add(request_id)
                listing.is_complete = True
            else:
                listing.has_failed = True
