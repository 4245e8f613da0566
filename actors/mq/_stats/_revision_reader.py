"""A store as it was at one revision."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypeVar

from actors.mq._channel._keys import PAGE_SIZE
from actors.mq._channel._records import Batch, MemberRecord, Meta, Offsets, SubChannelRecord, Total, read
from leases import StoreError

from ._snapshots import DamagedRecord

if TYPE_CHECKING:
    from leases import CoordinationStore, KeyValue, Page

LAST: Final = "\U0010ffff"
"""Behind a prefix: comes after all keys that begin with that prefix."""

R = TypeVar("R", Meta, MemberRecord, SubChannelRecord, Batch, Offsets, Total)


class RevisionReader:
    """Reads from a store at the revision of its first read, and notes what cannot be read. It writes nothing."""

    def __init__(self, store: CoordinationStore) -> None:
        self.revision: int = 0
        self.damaged: dict[str, str] = {}
        self._store: CoordinationStore = store

    async def page(self, prefix: str, *, limit: int = PAGE_SIZE, after: str = "", keys_only: bool = False) -> Page:
        """Some of what a prefix holds; see `CoordinationStore.range`."""
        page = await self._store.range(prefix, limit=limit, after=after, keys_only=keys_only, revision=self.revision)
        self.revision = self.revision or page.revision
        return page

    async def items(self, prefix: str) -> list[KeyValue]:
        """All that a prefix holds, read page by page."""
        page = await self.page(prefix)
        found = [*page.items]
        while page.more:
            page = await self.page(prefix, after=found[-1].key)
            found += page.items
        return found

    async def get(self, key: str) -> KeyValue | None:
        """What a key held."""
        return await self._store.get(key, revision=self.revision)

    def read(self, kind: type[R], item: KeyValue) -> R | None:
        """What a key holds; None if that is damaged."""
        try:
            return read(kind, self._store.uid, item)
        except StoreError as error:
            self.damaged[item.key] = str(error)
            return None

    def report(self) -> tuple[DamagedRecord, ...]:
        """What could not be read."""
        return tuple(DamagedRecord(key, problem) for key, problem in self.damaged.items())
