"""How much is in the log of a sub-channel, told by the first and the last batch of each producer."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import attrs

from actors.mq._channel._records import Batch
from actors.mq._consumer._progress import size_of

from ._revision_reader import LAST

if TYPE_CHECKING:
    from leases import KeyValue

    from ._revision_reader import RevisionReader

MAX_NUMBER: Final = 2**60 - 1
"""The highest number that a batch can have."""


@attrs.frozen
class LogRange:
    """What a producer has in a log. All before its number `first` is done, and had `before` bytes; the first batch was
    put `at` this time. In all it has put `put` messages of `size` bytes."""

    first: int
    before: int
    at: float
    put: int
    size: int


async def read_log(reader: RevisionReader, prefix: str) -> dict[str, LogRange]:
    """What each producer has in the log with this prefix.

    That is one call for each of them, and if it has many batches there, some more: about twice the logarithm of their
    number at most. A producer of which the first or the last batch is damaged is missing.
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
    """The last batch of a producer, of which one is known. It looks behind ever higher numbers until nothing is there,
    and then between; None if a key on the way is damaged."""
    page = await reader.page(own, limit=1, after=known.key, keys_only=True)
    if not page.items:
        return known
    step = max(0, page.count - 3)  # the last is there if each batch has one message, and none between is done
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
    """The number of the first message of a batch."""
    try:
        return int(item.key.rpartition("/")[2], 16)
    except ValueError:
        reader.damaged[item.key] = "it is no key of messages: it does not end with a number"
        return None
