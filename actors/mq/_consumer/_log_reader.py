"""Read a sub-channel's log into a `Backlog`: scan it once, watch it, and load pages on demand.

Each batch is reported exactly once, also across compactions and reconnects. If `LogHistory` shows that the store was
restored, the reader stops, because the backlog no longer describes the log. `BatchCache` saves a lagging consumer from
reading its keys a second time.

The watch hub is not used for logs, because its views keep every value in memory.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from actors.mq._channel._limits import PrefixScan
from actors.mq._channel._records import Batch, read, unbundled
from leases import (
    Change,
    Changed,
    Compacted,
    CoordinationStore,
    Get,
    InstantStore,
    KeyValue,
    LeasesError,
    RevisionNotReached,
    StoreError,
)
from lifecycle._util._logs import get_logger
lazy import leases
lazy from actors.mq._channel._membership import ChannelMembership

from ._prefetch import fetch_payloads
from ._progress import BacklogPage, BatchRecord
lazy from ._backlog import Backlog

PAGE_TIMEOUT: Final = 0.25
"""Seconds that delivery waits for the page that is next in order. After that, other producers' messages go first."""

MAX_IDLE_CHECKS: Final = 12
"""An idle watch on a server is reopened after this many checks, before a firewall or proxy drops its connection."""

_log = get_logger("tenure.mq")

MAX_CACHE_BYTES: Final = 1024 * 1024
"""The approximate memory limit of a sub-channel's `BatchCache`."""

_ENTRY_OVERHEAD: Final = 512  # bytes for the key and the Python objects

_NO_BATCHES: Final = (0, "")


class BatchReader:
    """Reports each batch of a sub-channel to the backlog exactly once. Calls `on_change` when the backlog changed."""

    def __init__(
        self, membership: ChannelMembership, sub: str, backlog: Backlog, on_change: Callable[[], None]
    ) -> None:
        self._membership = membership
        self._context = membership.context
        self._store = membership.context.control
        self._instant = self._store if isinstance(self._store, InstantStore) else None
        self._sub = sub
        self._prefix = membership.keys.log(sub)
        self._backlog = backlog
        self._on_change = on_change
        self._retry = membership.retry("read messages")
        self._cache = BatchCache()
        self._history = LogHistory()  # up to `_revision`
        self._audit_at = -1.0
        self._stream_scope: trio.CancelScope | None = None  # of a watch on a local store
        self._revision = 0  # all batches created up to here were reported
        self._partial_scans: list[PrefixScan] = []  # and those that scans cut short by a compaction had reached

    async def run(self) -> None:
        """Follow the log. Returns only if the store has lost data, which invalidates the backlog."""
        async with trio.open_nursery() as nursery:
            self._backlog.pager.on_page_wanted = partial(self._page_wanted, nursery)
            try:
                await self._follow()
            finally:
                self._backlog.pager.on_page_wanted = lambda _: None
            nursery.cancel_scope.cancel()

    async def _follow(self) -> None:
        needs_scan = True
        while True:
            try:
                if not needs_scan and not await self._history.matches(self._store, self._prefix, self._revision):
                    return
                if not needs_scan and self._is_audit_due():
                    needs_scan, self._revision = True, 0  # finds batches whose watch event the server dropped
                if needs_scan:
                    if not await self._scan():
                        return
                    needs_scan, self._audit_at = False, trio.current_time() + self._context.hub.settings.relist_every
                await self._watch()
            except Compacted:
                needs_scan = True
                await self._retry.sleep()
            except RevisionNotReached:
                return
            except LeasesError as error:
                await self._retry.wait(error)

    async def _scan(self) -> bool:
        """Report the batches that are new. Return False if the store was restored."""
        history, known = LogHistory(), LogHistory()
        scan, missing = PrefixScan(self._store, self._prefix, pinned=True), set(self._backlog.batches.entries)
        self._cache = BatchCache()  # deletions may have been missed
        while scan.has_more:
            try:
                items = await scan.next()
            except Compacted, RevisionNotReached:
                if scan.after:
                    self._partial_scans.append(scan)
                raise
            except LeasesError as error:
                await self._retry.wait(error)
                continue
            for item in items:
                missing.discard(item.key)
                history.add(item)
                if item.create_revision <= self._revision:
                    known.add(item)
                if not any(
                    item.key <= one.after and item.create_revision <= one.revision for one in self._partial_scans
                ):
                    self._report(item)
        if scan.revision < self._revision or not self._history.includes(known):
            return False
        for key in missing:
            self._backlog.batches.vanished(key)
        self._revision, self._partial_scans, self._history = scan.revision, [], history
        self._retry.reset()
        self._backlog.is_loaded = True
        self._on_change()
        return True

    def _is_audit_due(self) -> bool:
        # An embedded store drops no events, and `get_nowait` would miss a put that it stores during an audit.
        return self._instant is None and self._backlog.is_empty and trio.current_time() >= self._audit_at

    async def _watch(self) -> None:
        """Apply changes until the stream may be dead, or an audit is due."""
        async with self._store.watch(self._prefix, after=self._revision) as stream:
            if (on_batch := getattr(stream, "on_batch", None)) is not None:
                on_batch(self._apply)  # an embedded store reports changes synchronously
            if self._context.hub.is_local_:
                with trio.CancelScope() as self._stream_scope:
                    while True:
                        self._apply(await stream.receive())
                return
            for _ in range(MAX_IDLE_CHECKS):
                await self._receive_until_silent(stream)
                # While the log is empty, even a dead stream has missed nothing. Asking is cheaper than reconnecting.
                if not self._backlog.is_empty:
                    return
                log = await self._store.range(self._prefix, limit=1, keys_only=True)
                if log.items or log.revision < self._revision:
                    return

    async def _receive_until_silent(self, stream: leases.WatchStream) -> None:
        quiet, revision = self._context.hub.settings.silence(self._context.random), -1
        while revision != self._revision:
            revision = self._revision
            with trio.move_on_after(quiet):
                while True:
                    self._apply(await stream.receive())
            self._retry.reset()

    def _apply(self, batch: leases.Batch) -> None:
        self._retry.reset()
        for change in batch.changes:
            self._history.apply(change)
            if isinstance(change, Changed):
                self._report(change.item)
            else:
                self._cache.discard(change.key)
                self._backlog.batches.vanished(change.key)
        self._revision = max(self._revision, batch.revision)
        if self._stream_scope is not None and self._is_audit_due():
            self._stream_scope.cancel()
        self._on_change()

    def _report(self, item: KeyValue) -> None:
        if item.create_revision > self._revision and (record := decode(self._membership, self._prefix, item)):
            if record.batch.bundle:
                self._cache.add(item)
            self._backlog.arrived(*record, self._context.clock.now())

    # -- pages

    def _page_wanted(self, nursery: trio.Nursery, page: BacklogPage) -> None:
        records = page.cached or self._read_now(page)
        if records is not None and not any(record.batch.bundle for record in records):
            self._backlog.pager.loaded(page, records, self._context.clock.now())
        else:
            nursery.start_soon(self._load, page, records)

    async def _load(self, page: BacklogPage, records: list[BatchRecord] | None) -> None:
        if records is not None:
            records = await self._with_bundles(records)
        else:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._stop_waiting_for, page)
                retry = self._membership.retry("read messages")
                records = self._read_cached(page) or await retry.call(partial(self._read, page))
                records = await self._with_bundles(records)
                nursery.cancel_scope.cancel()
        assert records is not None
        self._backlog.pager.loaded(page, records, self._context.clock.now())
        self._on_change()

    async def _stop_waiting_for(self, page: BacklogPage) -> None:
        await trio.sleep(PAGE_TIMEOUT)
        page.blocks_others = False
        self._on_change()

    async def _with_bundles(self, records: list[BatchRecord]) -> list[BatchRecord]:
        names = [record.batch.bundle for record in records if record.batch.bundle]
        found = await fetch_payloads(self._membership, names) if names else {}
        return [
            one._replace(batch=unbundled(one.batch, found.get(one.batch.bundle))) if one.batch.bundle else one
            for one in records
        ]

    async def _read(self, page: BacklogPage) -> list[BatchRecord]:
        key_of = partial(self._membership.keys.batch, self._sub, page.progress.producer)
        prefix, last = key_of(page.first_batch), key_of(page.last_batch)
        # etcd counts the whole prefix of a range, so the prefix is as narrow as possible.
        while not last.startswith(prefix):
            prefix = prefix[:-1]
        after = key_of(page.first_batch - 1) if page.first_batch else ""
        found = await self._store.range(prefix, after=after, limit=page.batches)
        records = (decode(self._membership, self._prefix, item) for item in found.items if item.key <= last)
        return [record for record in records if record is not None]

    def _read_cached(self, page: BacklogPage) -> list[BatchRecord] | None:
        """Return the batches of a page if all of them are cached."""
        records, number = list[BatchRecord](), page.first_batch
        while number <= page.last_batch:
            item = self._cache.get(self._membership.keys.batch(self._sub, page.progress.producer, number))
            if item is None or (record := decode(self._membership, self._prefix, item)) is None:
                return None
            records.append(record)
            number += len(record.batch.bodies)
        return records

    def _read_now(self, page: BacklogPage) -> list[BatchRecord] | None:
        """Read a page from an embedded store without a checkpoint, so that `get_nowait` sees the whole backlog."""
        if self._instant is None:
            return None
        records, number = list[BatchRecord](), page.first_batch
        while number <= page.last_batch:
            try:
                key = self._membership.keys.batch(self._sub, page.progress.producer, number)
                result = self._instant.commit_now((), [Get(key)])
            except LeasesError:
                result = None  # the asynchronous read reports it
            if result is None:
                return None
            (item,) = result.answers
            record = decode(self._membership, self._prefix, item) if isinstance(item, KeyValue) else None
            if record is not None:
                records.append(record)
            number += 1 if record is None else len(record.batch.bodies)
        return records


def decode(membership: ChannelMembership, prefix: str, item: KeyValue) -> BatchRecord | None:
    """Decode a key of the log at `prefix`. A corrupt one is logged, left in the store, and returned as None."""
    producer, _, first = item.key.removeprefix(prefix).rpartition("/")
    try:
        return BatchRecord(item.key, producer, int(first, 16), read(Batch, membership.context.control.uid, item))
    except (StoreError, ValueError) as error:
        _log.error("Skipping unreadable batch %r: %s", item.key, error, extra={"key": item.key})
        return None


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
        if self._size < MAX_CACHE_BYTES:
            self._items[item.key] = item
            self._size += len(item.value) + _ENTRY_OVERHEAD

    def get(self, key: str) -> KeyValue | None:
        """Return a record, or None if it is not cached."""
        return self._items.get(key)

    def discard(self, key: str) -> None:
        """Remove a record if it is cached."""
        if (item := self._items.pop(key, None)) is not None:
            self._size -= len(item.value) + _ENTRY_OVERHEAD


class LogHistory:
    """A summary of the batches in a log, and the newest batch that it has held.

    A store that was restored from a backup uses its lost revisions again, so resuming a watch proves nothing. A restore
    that affects the log either removes the newest batch from the history, or brings back deleted batches, or is
    followed by new batches at revisions that the reader has passed. The last two raise the number of batches.
    """

    def __init__(self) -> None:
        self._producers: dict[str, tuple[int, str]] = {}  # the number of batches, and the highest key
        self._newest_key: str = ""
        self._newest_revision: int = 0

    def add(self, item: KeyValue) -> None:
        """Record a new batch."""
        producer = item.key.rpartition("/")[0]
        count, highest = self._producers.get(producer, _NO_BATCHES)
        self._producers[producer] = (count + 1, max(highest, item.key))
        if item.create_revision > self._newest_revision:
            self._newest_key, self._newest_revision = item.key, item.create_revision

    def apply(self, change: Change) -> None:
        """Record a watch event."""
        if not isinstance(change, Changed):
            producer = change.key.rpartition("/")[0]
            count, highest = self._producers.pop(producer, _NO_BATCHES)
            if count > 1:
                self._producers[producer] = (count - 1, highest)
        elif change.item.create_revision == change.revision:
            self.add(change.item)

    def includes(self, remaining: LogHistory) -> bool:
        """Return whether deletions alone can have reduced this log to `remaining`. This needs no stored history."""
        for producer, (count, highest) in remaining._producers.items():
            known_count, known_highest = self._producers.get(producer, _NO_BATCHES)
            if count > known_count or highest > known_highest:
                return False
        return True

    async def matches(self, store: CoordinationStore, prefix: str, revision: int) -> bool:
        """Return whether the store had this log at `revision`. Raises `Compacted` and other store errors."""
        page = await store.range(prefix, limit=1, keys_only=True, revision=revision)
        if page.count != sum(count for count, _ in self._producers.values()):
            return False
        if self._newest_key:
            with suppress(Compacted):
                page = await store.range(self._newest_key, limit=1, keys_only=True, revision=self._newest_revision)
                return any(item.create_revision == self._newest_revision for item in page.items)
        return True
