"""Iterate over the stored states of an entity type.

The iterators are not generators, and hold nothing in the store between two pages. So they need no closing after a
`break`, and can continue after an error or a cancellation.
"""

from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any, Self, final

from ._partition_map import MAX_KEY_BYTES, decode_text, encode_text
from ._stores._protocol import StoredState
from ._stores._scan import KeyRange, Row, is_full
lazy from ._entity_type import EntityType


class _Listing:
    """The position in a listing. Sans-I/O. The constructor raises `TypeError` or `ValueError` for an invalid prefix."""

    def __init__(self, entity_type: EntityType, prefix: str) -> None:
        start = encode_text("prefix", prefix, MAX_KEY_BYTES)
        self._type = entity_type
        self._rows: deque[Row] = deque()
        self._unread: KeyRange | None = KeyRange(entity_type.name, start, start + b"\xff")  # UTF-8 has no such byte.

    def _add(self, keys: KeyRange, page: list[Row]) -> None:
        if keys is self._unread:  # Otherwise another task that shares the iterator has added this page.
            self._rows += page
            self._unread = KeyRange(keys.kind, page[-1][0] + b"\0", keys.end) if is_full(page) else None

    def _take(self) -> tuple[str, Any]:
        key, version, data = self._rows.popleft()
        return decode_text(key), self._type.restore_state((self._type.name, key), StoredState(version, data))[0]


@final
class AsyncListing(_Listing):
    """The keys and states for `async for`."""

    def __init__(self, entity_type: EntityType, prefix: str, scan: Callable[[KeyRange], Awaitable[list[Row]]]) -> None:
        super().__init__(entity_type, prefix)
        self._scan = scan

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> tuple[str, Any]:
        while not self._rows:
            if (keys := self._unread) is None:
                raise StopAsyncIteration
            self._add(keys, await self._scan(keys))
        return self._take()


@final
class BlockingListing(_Listing):
    """The keys and states for `for`."""

    def __init__(self, entity_type: EntityType, prefix: str, scan: Callable[[KeyRange], list[Row]]) -> None:
        super().__init__(entity_type, prefix)
        self._scan = scan

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> tuple[str, Any]:
        while not self._rows:
            if (keys := self._unread) is None:
                raise StopIteration
            self._add(keys, self._scan(keys))
        return self._take()
