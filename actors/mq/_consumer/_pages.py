"""The index of the messages that a consumer has left in the store, which keeps its memory use flat."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from actors.mq._channel._records import size_of

from ._progress import BacklogPage

if TYPE_CHECKING:
    from collections.abc import Iterator

    from actors.mq._channel._records import Batch

    from ._progress import BatchRecord, ProducerProgress

MAX_SPAN: Final = 256
MIN_SPAN: Final = 16
"""A page takes further batches until it spans this many message numbers."""


def category(batch: Batch, index: int) -> tuple[int, bool]:
    """Return a message's priority and whether it has a delay. Each page holds one category."""
    traits = None if batch.traits is None else batch.traits.get(index)
    return (0, False) if traits is None else (traits.priority, traits.due > 0)


def index_batch(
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
        groups.setdefault(category(record.batch, index), []).append(index)
    return groups
