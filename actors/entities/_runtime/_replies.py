"""Find the stored replies for the request IDs of one activation."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from ._loader import Lookup

if TYPE_CHECKING:
    from actors.entities._stores._protocol import EntityId

    from ._loader import Loader
    from ._partitions import Partition
    from ._request_index import IdListing, RequestIndex

LISTING_LIMITS: Final = {8: 256, 64: 2048, 512: 16_384}
"""How many IDs to list after how many reads. The ratio bounds the cost per request if the entity then falls idle."""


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
