"""A cache that saves a lagging consumer from reading its backlog's keys a second time."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from leases import KeyValue

MAX_BYTES: Final = 1024 * 1024
"""The approximate memory limit per sub-channel."""

_ENTRY_OVERHEAD: Final = 512  # bytes for the key and the Python objects


class BatchCache:
    """The serialized records of bundled batches, which take only a few bytes per message.

    A full cache rejects new records instead of evicting old ones, because the oldest are needed first.
    """

    def __init__(self) -> None:
        self._items: dict[str, KeyValue] = {}
        self._size: int = 0

    def add(self, item: KeyValue) -> None:
        """Keep a record if there is space."""
        self.discard(item.key)
        if self._size < MAX_BYTES:
            self._items[item.key] = item
            self._size += len(item.value) + _ENTRY_OVERHEAD

    def get(self, key: str) -> KeyValue | None:
        """Return a record, or None if it is not cached."""
        return self._items.get(key)

    def discard(self, key: str) -> None:
        """Remove a record if it is cached."""
        if (item := self._items.pop(key, None)) is not None:
            self._size -= len(item.value) + _ENTRY_OVERHEAD
