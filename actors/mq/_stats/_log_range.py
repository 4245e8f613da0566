"""Measure a sub-channel's backlog from each producer's first and last batch."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import attrs

from actors.mq._channel._records import Batch, size_of

from ._revision_reader import LAST

if TYPE_CHECKING:
    from leases import KeyValue

    from ._revision_reader import RevisionReader

MAX_NUMBER: Final = 2**60 - 1
"""The highest batch number that the search considers."""


@attrs.frozen
class LogRange:
    """The extent of one producer's batches.

    The oldest starts at number `first`, after `before` bytes, and was put at time `at`. In total the producer has put
    `put` messages of `size` bytes.
    """

    first: int
    before: int
    at: float
    put: int
    size: int


async def read_log(reader: RevisionReader, prefix: str) -> dict[str, LogRange]:
    """Return the extent of each producer's batches under `prefix`, in up to about 2 log n calls per producer.

    A producer whose first or last batch is corrupt is omitted.
    """
    found: dict[str, LogRange] = {}
    page = await reader.page(prefix, limit=2)
    while page.items:
        first, *others = page.items
        producer = first.key.removeprefix(prefix).rpartition("/")[0]
        own = f"{prefix}{producer}/0"  # batch numbers start with 0, which excludes the producer's moved messages
        last: KeyValue | None = first
        if others and first.key.startswith(own) and others[0].key.startswith(own):
            last = await _last(reader, own, others[0]) if page.more else others[0]
        logged = None if last is None else _range_of(reader, first, last)
        if logged is not None:
            found[producer] = logged
        page = await reader.page(prefix, limit=2, after=max(own + LAST, first.key))
    return found


def _range_of(reader: RevisionReader, first: KeyValue, last: KeyValue) -> LogRange | None:
    low, high = _number(reader, first), _number(reader, last)
    head = reader.read(Batch, first)
    tail = head if last is first else reader.read(Batch, last)
    if low is None or high is None or head is None or tail is None:
        return None
    size = tail.before + sum(map(size_of, tail.bodies))
    return LogRange(low, head.before, head.at, high + len(tail.bodies), size)


async def _last(reader: RevisionReader, own: str, known: KeyValue) -> KeyValue | None:
    """Find a producer's last batch by exponential and then binary search. Return None if a key is corrupt."""
    page = await reader.page(own, limit=1, after=known.key, keys_only=True)
    if not page.items:
        return known
    step = max(0, page.count - 3)  # close, if the batches are consecutive single messages
    low, high = _number(reader, known), None
    while low is not None and low != high:
        at = min(low + step, MAX_NUMBER) if high is None else (low + high) // 2
        page = await reader.page(own, limit=1, after=f"{own}{at:015x}", keys_only=True)
        if not page.items:
            high = at
            continue
        low = _number(reader, page.items[0])
        if not page.more:
            break
        step = 2 * step + 1
    return None if low is None else await reader.get(f"{own}{low:015x}")


def _number(reader: RevisionReader, item: KeyValue) -> int | None:
    """Parse the first message number from a batch's key."""
    try:
        return int(item.key.rpartition("/")[2], 16)
    except ValueError:
        reader.damaged[item.key] = "invalid batch key: it does not end with a number"
        return None
