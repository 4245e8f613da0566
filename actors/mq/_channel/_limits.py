"""Transaction and read sizes, derived from the store's limits."""

import heapq
from collections.abc import Callable, Iterable, Iterator
from typing import Final

import attrs

from leases import ServerError
lazy from leases import CoordinationStore, KeyValue, StoreLimits

from ._keys import PAGE_SIZE

MESSAGE_OVERHEAD: Final = 64
"""Bytes that a batch needs for each message in addition to its body: framing, delivery options, a payload's name."""

_SCAN_BYTES: Final = 1024 * 1024
_SCAN_KEYS: Final = 1000


@attrs.frozen
class TransactionLimits:
    """`size` is the message bytes per transaction. `keys` is just under half of the operations that the store allows,
    because a put needs one half for batches and the other for capacity counters."""

    size: int = 512 * 1024
    keys: int = 60

    @classmethod
    def of(cls, limits: StoreLimits) -> TransactionLimits:
        """Return the defaults, reduced to fit `limits` with room to spare for keys and record headers."""
        default = cls()
        size = min(default.size, limits.max_value * 3 // 4, limits.max_transaction // 2)
        return cls(size, max(2, min(default.keys, limits.max_operations // 2 - 4)))

    def split[T](self, items: Iterable[T], size_of: Callable[[T], int]) -> Iterator[list[T]]:
        """Yield `items` in groups that each fit one transaction."""
        return split_by_size(items, size_of, self.size, self.keys)


def split_by_size[T](
    items: Iterable[T], size_of: Callable[[T], int], max_size: int, max_count: int
) -> Iterator[list[T]]:
    """Yield `items` in groups within both limits. An item above `max_size` is alone in its group."""
    group: list[T] = []
    total = 0
    for item in items:
        size = size_of(item)
        if group and (len(group) >= max_count or total + size > max_size):
            yield group
            group, total = [], 0
        group.append(item)
        total += size
    if group:
        yield group


async def oldest_keys(
    store: CoordinationStore, prefix: str, start: tuple[int, str] = (0, ""), limit: int | None = None
) -> list[tuple[int, str]]:
    """Return the positions after `start`, oldest first. A position is a key's first revision and the key.

    Dead letters sort by the consumer that wrote them, so all keys must be read, even with a `limit`.
    """
    found, after, more = list[tuple[int, str]](), "", True
    while more:
        page = await store.range(prefix, limit=PAGE_SIZE, after=after, keys_only=True)
        found += [position for item in page.items if (position := (item.create_revision, item.key)) > start]
        if limit is not None:
            found = heapq.nsmallest(limit, found)
        after, more = page.items[-1].key if page.items else "", page.more
    return sorted(found)


class PrefixScan:
    """Reads a prefix in key order, about a megabyte per call, because one batch may hold half of that.

    With `pinned`, all pages are read at the revision of the first. A failed `next` can be repeated.
    """

    def __init__(self, store: CoordinationStore, prefix: str, *, pinned: bool = False) -> None:
        self.revision: int = 0  # of the first page
        self.after: str = ""  # the last key returned
        self.has_more: bool = True
        self._store = store
        self._prefix = prefix
        self._pinned = pinned
        self._limit = 8

    async def next(self) -> tuple[KeyValue, ...]:
        """Return the next page."""
        revision = self.revision if self._pinned else 0
        try:
            page = await self._store.range(self._prefix, limit=self._limit, after=self.after, revision=revision)
        except ServerError:  # the response may have been too large
            self._limit = max(1, self._limit // 4)
            raise
        self.revision, self.has_more = self.revision or page.revision, page.more
        if page.items:
            self.after = page.items[-1].key
            largest = max(len(item.value) for item in page.items) + 1
            self._limit = max(1, min(_SCAN_KEYS, self._limit * 8, _SCAN_BYTES // largest))
        return page.items
