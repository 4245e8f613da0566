"""List the stored request IDs of busy entities into a Bloom filter, so that a new ID needs no read."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, final

import attrs
from xxhash import xxh3_64_intdigest

from leases import StoreError

from ._wakeup import Wakeup

if TYPE_CHECKING:
    from actors.entities._stores._protocol import EntityId

    from ._context import EntityContext

FILTER_BITS: Final = 2**24
FILTER_CAPACITY: Final = 1_000_000
"""The IDs after which a filter is replaced. By then, it mistakes 1.3% of new IDs for stored ones."""
MAX_BATCH_IDS: Final = 16_384
MAX_PENDING: Final = 1024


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
        for listing in listings:
            if listing.entity in found:
                for request_id in found[listing.entity]:
                    listing.add(request_id)
                listing.is_complete = True
            else:
                listing.has_failed = True
