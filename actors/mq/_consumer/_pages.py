"""Paging: leave the messages of a long backlog in the store, so that a consumer's memory use stays flat. Sans-I/O.

A page has the position of its first message in the ready queue, so paging does not change the delivery order. Reaching
a page also requests the one that directly follows it, so that the next read overlaps the deliveries.

A sub-channel keeps `max(1024, 2 * (window + prefetch))` waiting messages, and two pages for each producer and priority.
Each other page has a small index entry, or one for each message if delays or priorities differ widely.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

import attrs

from actors.mq._channel._records import Total, size_of

from ._progress import BacklogPage, BatchIndex, BatchRecord, ProducerProgress, UnackedMessage, page_category
from ._ready_queue import ReadyQueue, due_time
lazy from ._offset_commit import SettlementLog

MAX_SPAN: Final = 256
MIN_SPAN: Final = 16
"""A page takes further batches until it spans this many message numbers."""


@attrs.define(eq=False, repr=False)
class Pager:
    """Takes messages from a ready queue in which pages stand for those that are not in memory.

    About `resident` messages stay in memory. `left` is the backlog's count of unsettled messages. `on_page_reached` is
    called when a page is next in order, because loading it can postpone messages or change offsets.
    """

    _resident: int
    _queue: ReadyQueue
    _batches: BatchIndex
    _settlements: SettlementLog
    _left: Total
    _on_page_reached: Callable[[], None]
    on_page_wanted: Callable[[BacklogPage], None] = lambda _: None
    """Called once for each page to be read. The answer is a call of `loaded`, immediately or later."""
    pages: dict[BacklogPage, None] = attrs.field(factory=dict[BacklogPage, None])  # not loaded yet
    paged_out: int = 0
    """The number of messages that do not count as resident."""
    _awaited: BacklogPage | None = None

    def page_out(
        self, progress: ProducerProgress, record: BatchRecord, now: float, *, inherited: bool, cache: bool
    ) -> None:
        """Queue pages for a batch. With `cache` there is memory for it, and only its bundle is missing."""
        # Each producer may have a page in memory, so pages shrink when there are many producers.
        span = 0 if cache else max(MIN_SPAN, min(MAX_SPAN, self._resident // len(self._batches.producers)))
        for page, count, size in _index_batch(progress, record, span, inherited):
            self._left.count += count
            self._left.size += size
            self.paged_out += count
            if page.count == count:
                self._add_page(page, now)
            elif page.is_postponed:
                self._queue.delayed += count
            if cache and not page.is_postponed:
                page.cached, page.blocks_others = [record], False
                self._want(page)

    def take(self, now: float) -> UnackedMessage | None:
        """Take the next message from the queue, loading pages on the way."""
        while self._awaited is None or not self._awaited.blocks_others:
            page = self._queue.take()
            if not isinstance(page, BacklogPage):
                return page
            self._on_page_reached()
            self._queue.refund(page)
            self._queue.hold(page)  # loading from an embedded store may report new batches
            self._want(page)
            if (following := self._queue.page_after(page)) is not None:
                self._want(following)
            if page.items is None:
                page.is_held, self._awaited = True, page
            else:
                self._expand(page, now)
                self._queue.resume(page)
        return None

    def loaded(self, page: BacklogPage, records: Iterable[BatchRecord], now: float) -> None:
        """Supply the batches of a page. Messages that were deleted from the store in the meantime count as finished."""
        progress = page.progress
        items = page.items = [
            item for one in records for item in self._batches.items_of(progress, one, page.inherited, page)
        ]
        page.cached, page.blocks_others = None, False
        del self.pages[page]
        progress.pages -= 1
        if missing := page.count - len(items):
            size = page.size - sum(item.size for item in items)
            self._left.count -= missing
            self._left.size -= size
            for total in (self._settlements.freed, progress.offsets):
                total.count += missing
                total.size += size
            self._settlements.changed[progress] = None
        if page.is_held:
            self._expand(page, now)
            self._queue.resume(page)

    def _add_page(self, page: BacklogPage, now: float) -> None:
        self.pages[page] = None
        page.progress.pages += 1
        if page.due > now:
            self._queue.postpone(page, page.due)
        else:
            self._queue.put_back(page)

    def _want(self, page: BacklogPage) -> None:
        if not page.is_wanted:
            page.is_wanted = True
            self.paged_out -= page.count
            self.on_page_wanted(page)

    def _expand(self, page: BacklogPage, now: float) -> None:
        items, page.items = page.items or [], []
        if page.due or page.progress.offsets.due:
            for item in items:
                if due_time(item) > now:
                    self._postpone(item, page, now)
            items = [item for item in items if due_time(item) <= now]
        self._queue.put_front(page, items)

    def _postpone(self, item: UnackedMessage, page: BacklogPage, now: float) -> None:
        """Queue a message that was loaded before it is due. If memory is short, only a placeholder is kept."""
        due, first = due_time(item), item.entry.first
        if not page.due or item.is_suspect or self._left.count - self.paged_out < 2 * self._resident:
            self._queue.postpone(item, due)
            return
        single = BacklogPage(page.progress, page.priority, due, item.entry.at, page.inherited, item.number, first)
        single.end, single.last_batch, single.count, single.size = item.number + 1, first, 1, item.size
        self.paged_out += 1
        self._add_page(single, now)


def _index_batch(
    progress: ProducerProgress, record: BatchRecord, span: int, inherited: bool
) -> Iterator[tuple[BacklogPage, int, int]]:
    """Add the unfinished messages of a batch to pages. Yield each page with the messages and bytes that it gained.

    A page whose `count` equals its gain is new. Only consecutive batches share a page, so one range read loads it.
    """
    first, batch = record.first, record.batch
    progress.open_pages = {
        key: page
        for key, page in progress.open_pages.items()
        if first == progress.next_batch
        and first - page.number < span
        and page.inherited == inherited
        and not page.is_wanted
    }
    progress.next_batch = first + len(batch.bodies)
    progress.indexed += 1
    for key, indexes in _by_category(progress, record).items():
        priority, is_delayed = key
        due = min(batch.traits[index].due for index in indexes) if is_delayed and batch.traits else 0.0
        page = progress.open_pages.get(key)
        if page is None or due < page.due:  # the due time of a queued page cannot change
            page = BacklogPage(
                progress, priority, due, batch.at, inherited, first + indexes[0], first, ordinal=progress.indexed
            )
            progress.open_pages[key] = page
        size = sum(size_of(batch.bodies[index]) for index in indexes)
        page.end, page.last_batch, page.batches = progress.next_batch, first, progress.indexed - page.ordinal + 1
        page.count += len(indexes)
        page.size += size
        yield page, len(indexes), size


def _by_category(progress: ProducerProgress, record: BatchRecord) -> dict[tuple[int, bool], list[int]]:
    indexes = [number - record.first for number in progress.unfinished(record.first, len(record.batch.bodies))]
    if record.batch.traits is None:
        return {(0, False): indexes} if indexes else {}
    groups: dict[tuple[int, bool], list[int]] = {}
    for index in indexes:
        groups.setdefault(page_category(record.batch, index), []).append(index)
    return groups
