"""Large messages on their way from the payload store: several at once, and handed over in order."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import trio

from actors.mq._channel._records import PayloadRef
from actors.mq._errors import PayloadDamaged
from actors.mq._payload._codec import Unpacked, unpack
from leases import LeasesError, NewerFormat, RecordDamaged

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from actors.mq._channel._membership import ChannelMembership
    from leases.payload import Parts

    from ._progress import ProducerProgress, UnackedMessage
    from ._subchannel_reader import SubChannelReader

MAX_FETCH_BYTES: Final = 1024 * 1024
"""Bytes that one call fetches, unless a single message has more. Small ones come together, since a call costs more than
they do; large ones side by side."""

Taken = tuple["SubChannelReader", "UnackedMessage"]


class PrefetchEntry:
    """A message that was taken, and is not handed over yet. `content` is there when it is fetched."""

    __slots__ = ("attempt", "content", "feed", "item")

    def __init__(self, feed: SubChannelReader, item: UnackedMessage) -> None:
        self.feed: SubChannelReader = feed
        self.item: UnackedMessage = item
        self.attempt: int = item.attempt
        self.content: Unpacked | None = None

    @property
    def is_in_hand(self) -> bool:
        """Whether its sub-channel still knows of it."""
        return self.item.attempt == self.attempt and self.item in self.feed.backlog.in_flight

    def extend(self) -> None:
        """It has its whole time again."""
        if self.is_in_hand:
            self.feed.extend(self.item)


class Prefetcher:
    """Takes messages ahead of those who ask, `ahead` of them, and fetches what is in the payload store.

    Messages of one producer are handed over in their order; one that is slow to come holds up only those of its own
    producer. `next_item` gives the next message; `on_ready` is called when one may be handed over.
    """

    def __init__(
        self,
        ahead: int,
        ack_within: float,
        next_item: Callable[[], Taken | None],
        on_ready: Callable[[], None],
    ) -> None:
        self._ahead: int = ahead
        self._ack_within: float = ack_within
        self._next_item: Callable[[], Taken | None] = next_item
        self._on_ready: Callable[[], None] = on_ready
        self._slots: list[PrefetchEntry] = []
        self._nursery: trio.Nursery | None = None

    async def run(self) -> None:
        """Fetch, until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            self._on_ready()
            try:
                while True:
                    await trio.sleep(self._ack_within / 2)
                    for slot in self._slots:  # nobody has them yet, so nobody can be late
                        slot.extend()
            finally:
                self._nursery = None

    def take(self, waiters: int = 1) -> PrefetchEntry | None:
        """The next message that is there, for one of so many who ask."""
        slot = self._pop()
        self._fill(waiters)
        slot = slot or self._pop()
        if slot is not None:
            slot.extend()  # the time that it was here does not count
        return slot

    def close(self) -> None:
        """What was taken ahead goes back."""
        self._put_back(self._slots)
        self._slots = []

    def count(self, feed: SubChannelReader) -> int:
        """Return how many of a feed's messages are prefetched."""
        return sum(slot.feed is feed and slot.is_in_hand for slot in self._slots)

    def recall(self, feed: SubChannelReader, first: UnackedMessage | None = None) -> None:
        """What was taken ahead goes back to a feed: all of it, or what is to come after a message that comes again."""
        recalled = [
            slot for slot in self._slots if slot.feed is feed and (first is None or (_follows(slot.item, first)))
        ]
        if recalled:
            self._slots = [slot for slot in self._slots if slot not in recalled]
            self._put_back(recalled)

    # ---------------------------------------------------------------- inside

    def _put_back(self, slots: list[PrefetchEntry]) -> None:
        for slot in reversed(slots):
            if slot.is_in_hand:
                slot.feed.backlog.requeue(slot.item)

    def _pop(self) -> PrefetchEntry | None:
        waiting: set[str] = set()
        for index, slot in enumerate(self._slots):
            if slot.content is None:
                waiting.add(slot.item.entry.progress.stream)
            elif slot.item.entry.progress.stream not in waiting:
                if slot.is_in_hand:
                    return self._slots.pop(index)
                self._slots = [slot for slot in self._slots if slot.is_in_hand]  # a sub-channel was lost
                return self._pop()
        return None

    def _fill(self, waiters: int) -> None:
        """Take more. Small ones when half of those that were ahead are used up: so that they come together."""
        few = waiters + (self._ahead + 1) // 2
        if self._nursery is None or (len(self._slots) >= few and few * self._slots[-1].item.size <= MAX_FETCH_BYTES):
            return
        groups: dict[ProducerProgress, list[PrefetchEntry]] = {}
        while len(self._slots) < self._ahead + waiters and (taken := self._next_item()) is not None:
            slot = PrefetchEntry(*taken)
            body = slot.item.body
            if isinstance(body, bytes):
                slot.content = content_of(slot.feed, slot.item, (body,))
                if slot.content is None:
                    continue
            else:
                groups.setdefault(slot.item.entry.progress, []).append(slot)
            self._slots.append(slot)
        for group in groups.values():
            for part in _parts(group):
                self._nursery.start_soon(self._fetch, part)

    async def _fetch(self, part: list[PrefetchEntry]) -> None:
        """Fetch messages of one producer by one call."""
        names = [slot.item.body.name for slot in part if isinstance(slot.item.body, PayloadRef)]
        found = await fetch_payloads(part[0].feed.membership, names)
        for slot, name in zip(part, names, strict=True):
            if slot not in self._slots:
                continue  # it went back meanwhile
            slot.content = content_of(slot.feed, slot.item, found.get(name)) if slot.is_in_hand else None
            if slot.content is None:
                self._slots.remove(slot)
        self._on_ready()


async def fetch_payloads(membership: ChannelMembership, names: Sequence[str]) -> dict[str, Parts]:
    """Fetch payloads, retrying store errors. Lost ones are missing from the result, and so are unreadable ones."""
    retry, attempts_left = membership.retry("fetch payloads"), 3
    while attempts_left:
        try:
            return await membership.stores.payloads.get(membership.meta.payload_lease, names)
        except (RecordDamaged, NewerFormat) as error:
            if len(names) > 1:  # find the bad ones, so that only their messages become dead letters
                found: dict[str, Parts] = {}
                for name in names:
                    found |= await fetch_payloads(membership, [name])
                return found
            attempts_left -= 1
            await retry.wait(error)
        except LeasesError as error:
            await retry.wait(error)
    return {}


def _follows(item: UnackedMessage, first: UnackedMessage) -> bool:
    progress, other = item.entry.progress, first.entry.progress
    return progress.lanes is other.lanes and progress.rank + item.number > other.rank + first.number


def _parts(group: list[PrefetchEntry]) -> Iterator[list[PrefetchEntry]]:
    """What is to be fetched by one call each."""
    part: list[PrefetchEntry] = []
    size = 0
    for slot in group:
        if part and size + slot.item.size > MAX_FETCH_BYTES:
            yield part
            part, size = [], 0
        part.append(slot)
        size += slot.item.size
    if part:
        yield part


def content_of(feed: SubChannelReader, item: UnackedMessage, parts: Parts | None) -> Unpacked | None:
    """What a message holds. If that cannot be had any more the message is a dead letter, and the others go on; one that
    is a dead letter already is empty then."""
    problem = "its payload is gone"
    if parts is not None:
        try:
            return unpack(parts[0], parts[1:])
        except PayloadDamaged as error:
            problem = str(error)
    if item.entry.fate is not None:
        return Unpacked(b"", {})
    feed.dead_letter(item, problem)
    return None
