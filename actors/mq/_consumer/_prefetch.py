"""Concurrent prefetching of payloads, with delivery in order."""

from collections.abc import Callable, Sequence
from typing import Final

import attrs
import trio

from actors.mq._channel._limits import split_by_size
from actors.mq._channel._records import PayloadRef
from actors.mq._errors import PayloadDamaged
from actors.mq._payload._codec import Unpacked, unpack
from leases import LeasesError, NewerFormat, RecordDamaged
lazy from actors.mq._channel._membership import ChannelMembership
lazy from leases.payload import Parts

from ._message import Message
lazy from ._progress import ProducerProgress, UnackedMessage
lazy from ._subchannel_reader import SubChannelReader

MAX_FETCH_BYTES: Final = 1024 * 1024
"""Bytes per fetch, unless one message is larger. Small payloads share a call; large ones are fetched concurrently."""

UNCLAIMED_FOR: Final = 1.0
"""Seconds after which a suspect's start is taken back if its getter has gone away."""

Taken = tuple["SubChannelReader", "UnackedMessage"]


class PrefetchEntry:
    """A message taken from the backlog but not yet delivered. `content` is set once it is fetched."""

    __slots__ = ("attempt", "content", "feed", "item", "was_started")

    def __init__(self, feed: SubChannelReader, item: UnackedMessage) -> None:
        self.feed: SubChannelReader = feed
        self.item: UnackedMessage = item
        self.attempt: int = item.attempt
        self.content: Unpacked | None = None
        self.was_started: bool = False

    @property
    def is_in_flight(self) -> bool:
        """Whether the backlog still lists this attempt as in flight."""
        return self.item.attempt == self.attempt and self.item in self.feed.backlog.in_flight

    def extend(self) -> None:
        """Restart its ack timeout."""
        if self.is_in_flight:
            self.feed.extend(self.item)


@attrs.define(eq=False, repr=False)
class Prefetcher:
    """Takes up to `ahead` messages in advance and fetches their payloads.

    A slow fetch delays only its own producer's messages. A suspect also waits here until its start is written, which
    begins only when a getter is there to receive it. `next_item` supplies messages, and `on_ready` is called when one
    may be deliverable.
    """

    _ahead: int
    _ack_within: float
    _next_item: Callable[[], Taken | None]
    _on_ready: Callable[[], None]
    slots: list[PrefetchEntry] = attrs.field(factory=list[PrefetchEntry])
    _nursery: trio.Nursery | None = None

    async def run(self) -> None:
        """Run the fetch tasks until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            self._on_ready()
            try:
                while True:
                    await trio.sleep(self._ack_within / 2)
                    for slot in self.slots:  # undelivered messages must not time out
                        slot.extend()
            finally:
                self._nursery = None

    def take(self, waiters: int = 1, *, may_start: bool = True) -> Message | None:
        """Return the next available message, and prefetch enough for `waiters` getters; see `pop`."""
        while not self.slots and self._nursery is not None:
            if (taken := self._next_item()) is None:
                return None
            feed, item = taken
            if not isinstance(item.body, bytes) or item.is_suspect:
                self._fill(waiters, taken)
            elif (content := content_of(feed, item, (item.body,))) is not None:
                return Message(feed, item, content)  # nothing to fetch, and nothing ahead of it
        message, count = self.pop(waiters, may_start=may_start), -1
        self._fill(waiters)
        while message is None and count != len(self.slots):
            self._fill(waiters)
            count = len(self.slots)
            message = self.pop(waiters, may_start=may_start)
        return message

    def add(self, feed: SubChannelReader, item: UnackedMessage, content: Unpacked) -> None:
        """Queue a message whose payload is known."""
        self.slots.append(PrefetchEntry(feed, item))
        self.slots[-1].content = content

    def pop(self, waiters: int, *, may_start: bool) -> Message | None:
        """Return the first deliverable message. If it `may_start`, begin to record a suspect for each of `waiters`."""
        fetching: set[str] = set()
        starting: set[str] = set()
        reserved = 0  # getters whose message is being started
        for slot in tuple(self.slots):
            item, stream = slot.item, slot.item.entry.progress.stream
            if slot.content is None or stream in fetching:
                fetching.add(stream)
                continue
            if not slot.is_in_flight:  # a sub-channel was lost, or it was recalled behind an isolated message
                if slot in self.slots:
                    self.slots.remove(slot)
                continue
            if item.is_suspect and not item.is_started:
                if not may_start:
                    return None
                if not self._start(slot):
                    self.slots.remove(slot)
                    continue
            if stream not in starting and (not item.is_suspect or slot.feed.backlog.is_written(item)):
                self.slots.remove(slot)
                slot.extend()  # the ack timeout starts at delivery
                return Message(slot.feed, item, slot.content)
            starting.add(stream)
            reserved += 1
            if reserved >= waiters:
                break
        return None

    def close(self) -> None:
        """Requeue all prefetched messages."""
        self._put_back(self.slots)
        self.slots = []

    def count(self, feed: SubChannelReader) -> int:
        """Return how many of a feed's messages are prefetched."""
        return sum(slot.feed is feed and slot.is_in_flight for slot in self.slots)

    def recall(self, feed: SubChannelReader, first: UnackedMessage | None = None) -> None:
        """Requeue a feed's prefetched messages: all, or those that must follow the redelivery of `first`."""
        recalled = [
            slot for slot in self.slots if slot.feed is feed and (first is None or (_follows(slot.item, first)))
        ]
        if recalled:
            self.slots = [slot for slot in self.slots if slot not in recalled]
            self._put_back(recalled)

    # -- internals

    def _put_back(self, slots: list[PrefetchEntry]) -> None:
        for slot in reversed(slots):
            if slot.is_in_flight:
                if slot.item.is_started:
                    slot.feed.cancel_start(slot.item)
                slot.feed.backlog.requeue(slot.item)

    def _start(self, slot: PrefetchEntry) -> bool:
        if not slot.feed.start(slot.item):
            return False
        if not slot.was_started and self._nursery is not None:  # only once, or a slow poller would never receive it
            self._nursery.start_soon(self._expire_start, slot)
        slot.was_started = True
        return True

    async def _expire_start(self, slot: PrefetchEntry) -> None:
        await slot.feed.flush()
        await trio.sleep(UNCLAIMED_FOR)
        if slot in self.slots and slot.is_in_flight:
            slot.feed.cancel_start(slot.item)
            self._on_ready()

    def _fill(self, waiters: int, first: Taken | None = None) -> None:
        """Prefetch more, starting with `first`. For small messages, wait until half are used, to batch the fetches."""
        few = waiters + (self._ahead + 1) // 2
        if self._nursery is None or (len(self.slots) >= few and few * self.slots[-1].item.size <= MAX_FETCH_BYTES):
            return
        groups: dict[ProducerProgress, list[PrefetchEntry]] = {}
        while len(self.slots) < self._ahead + waiters and (taken := first or self._next_item()) is not None:
            slot, first = PrefetchEntry(*taken), None
            body = slot.item.body
            if isinstance(body, bytes):
                slot.content = content_of(slot.feed, slot.item, (body,))
                if slot.content is None:
                    continue
            else:
                groups.setdefault(slot.item.entry.progress, []).append(slot)
            self.slots.append(slot)
        for group in groups.values():
            for part in split_by_size(group, lambda slot: slot.item.size, MAX_FETCH_BYTES, len(group)):
                self._nursery.start_soon(self._fetch, part)

    async def _fetch(self, part: list[PrefetchEntry]) -> None:
        """Fetch payloads of one producer in one call."""
        names = [slot.item.body.name for slot in part if isinstance(slot.item.body, PayloadRef)]
        found = await fetch_payloads(part[0].feed.membership, names)
        for slot, name in zip(part, names, strict=True):
            if slot not in self.slots:
                continue  # requeued during the fetch
            slot.content = content_of(slot.feed, slot.item, found.get(name)) if slot.is_in_flight else None
            if slot.content is None:
                self.slots.remove(slot)
        self._on_ready()


async def fetch_payloads(membership: ChannelMembership, names: Sequence[str]) -> dict[str, Parts]:
    """Fetch payloads, retrying store errors. Lost ones are missing from the result, and so are unreadable ones."""
    retry, attempts_left = membership.retry("fetch payloads"), 3
    while attempts_left:
        try:
            payloads = await membership.context.payloads.get(membership.meta.payload_lease, names)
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
        else:
            retry.reset()
            return payloads
    return {}


def _follows(item: UnackedMessage, first: UnackedMessage) -> bool:
    progress, other = item.entry.progress, first.entry.progress
    return progress.queues is other.queues and progress.rank + item.number > other.rank + first.number


def content_of(feed: SubChannelReader, item: UnackedMessage, parts: Parts | None) -> Unpacked | None:
    """Deserialize a message, or dead-letter it and return None. An unreadable dead letter is delivered empty."""
    problem = "its payload is gone"
    if parts is not None:
        try:
            return unpack(parts[0], parts[1:])
        except PayloadDamaged as error:
            problem = str(error)
    if item.entry.dead_letter is not None:
        return Unpacked(b"", {})
    feed.dead_letter(item, problem)
    return None
