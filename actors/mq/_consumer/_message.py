"""A message that was got from a channel."""

from __future__ import annotations

from typing import TYPE_CHECKING

from trio.lowlevel import current_task

from actors.mq._channel._keys import producer_of
from actors.mq._errors import DeliveryOver

if TYPE_CHECKING:
    from actors.mq._channel._records import Fate
    from actors.mq._payload._codec import Content, Scalar, Unpacked

    from ._progress import UnackedMessage
    from ._subchannel_reader import SubChannelReader


class Message:
    """A message in hand. Settle it once: `ack` when it is done, `nack` when it failed.

    One that is not settled when its consumer closes, or `ack_within` seconds after it was got, comes again. The
    methods raise DeliveryOver if this delivery is not the one that counts any more.
    """

    __slots__ = ("_attempt", "_feed", "_item", "deliveries", "headers", "payload")

    def __init__(self, feed: SubChannelReader, item: UnackedMessage, content: Unpacked) -> None:
        self._feed = feed
        self._item = item
        self._attempt = item.attempt
        self.deliveries: int = item.deliveries
        """How often it was delivered, this time included, as far as is known: more than 1 means that it may have been
        handled before, wholly or in part."""
        self.payload: Content = content.payload
        """What was put: `bytes`, or a dictionary."""
        self.headers: dict[str, Scalar] = content.headers
        """What was given as headers."""

    def __repr__(self) -> str:
        return f"<Message {self.id}, delivery {self.deliveries}>"

    @property
    def feed(self) -> SubChannelReader:
        """Where it comes from."""
        return self._feed

    @property
    def is_in_hand(self) -> bool:
        """Whether this delivery is the one that counts: it was not settled, and its time is not over."""
        item, feed = self._item, self._feed
        return item.attempt == self._attempt and item in feed.backlog.in_flight and not feed.is_over

    @property
    def id(self) -> str:
        """Names the message, and no other in its channel: the same at each delivery."""
        return self._item.id_in(self._feed.sub)

    @property
    def producer(self) -> str:
        """The member that has put it. Messages of one producer, in one sub-channel, come in their order."""
        return producer_of(self._item.entry.progress.producer)

    @property
    def put_at(self) -> float:
        """When it was put, in seconds since the epoch by the clock of its producer."""
        return self._item.put_at

    @property
    def fate(self) -> Fate | None:
        """Of a dead letter: why it is one, and what it was before. None of others."""
        return self._item.entry.fate

    async def ack(self) -> None:
        """It is done. That is written within some milliseconds, together with others; if the process dies before, the
        message comes again. `Consumer.flush` waits for it. No checkpoint."""
        feed, item = self._in_hand()
        item.acked_by = current_task()
        feed.backlog.ack(item)
        feed.settled()

    async def nack(self, delay: float = 0.0) -> None:
        """It failed, and comes again: at once, before the later ones of its producer, or in `delay` seconds. After
        `max_deliveries` that failed it is a dead letter. No checkpoint."""
        feed, item = self._in_hand()
        feed.nack(item, float(delay))

    def put_back(self) -> None:
        """It was not looked at: it comes again, as if it had not been delivered. Sync."""
        feed, item = self._in_hand()
        feed.put_back(item)

    def extend(self) -> None:
        """Have the whole `ack_within` again, from now on. Sync."""
        feed, item = self._in_hand()
        feed.extend(item)

    def _in_hand(self) -> tuple[SubChannelReader, UnackedMessage]:
        if not self.is_in_hand:
            raise DeliveryOver(self.id)
        return self._feed, self._item
