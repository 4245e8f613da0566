"""Consistent reads at one store revision."""

from typing import Final

from actors.mq._channel._keys import PAGE_SIZE
from actors.mq._channel._records import Record, read
from leases import StoreError
lazy from leases import CoordinationStore, KeyValue, Page

from ._snapshots import DamagedRecord

LAST: Final = "\U0010ffff"
"""Appended to a prefix, this sorts after all keys that have the prefix."""


class RevisionReader:
    """Reads a store at the revision of its first read, and collects corrupt records."""

    def __init__(self, store: CoordinationStore) -> None:
        self.revision: int = 0
        self.damaged: dict[str, str] = {}
        self._store: CoordinationStore = store

    async def page(self, prefix: str, *, limit: int = PAGE_SIZE, after: str = "", keys_only: bool = False) -> Page:
        """Read one page of a prefix; see `CoordinationStore.range`."""
        page = await self._store.range(prefix, limit=limit, after=after, keys_only=keys_only, revision=self.revision)
        self.revision = self.revision or page.revision
        return page

    async def items(self, prefix: str) -> list[KeyValue]:
        """Read a whole prefix."""
        page = await self.page(prefix)
        found = [*page.items]
        while page.more:
            page = await self.page(prefix, after=found[-1].key)
            found += page.items
        return found

    async def get(self, key: str) -> KeyValue | None:
        """Read one key."""
        return await self._store.get(key, revision=self.revision)

    def read[R: Record](self, kind: type[R], item: KeyValue) -> R | None:
        """Decode a record, or note it as corrupt and return None."""
        try:
            return read(kind, self._store.uid, item)
        except StoreError as error:
            self.damaged[item.key] = str(error)
            return None

    def report(self) -> tuple[DamagedRecord, ...]:
        """Return the corrupt records found so far."""
        return tuple(DamagedRecord(key, problem) for key, problem in self.damaged.items())
