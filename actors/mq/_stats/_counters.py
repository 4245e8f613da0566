"""What the producers and consumers of one client have done for each channel, also those that have closed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import attrs

from lifecycle._metrics._label_limit import LabelLimiter

from ._local import ProducerSnapshot

if TYPE_CHECKING:
    from collections.abc import Callable

    from ._local import ConsumerSnapshot


class CountedEndpoint(Protocol):
    """A producer or a consumer, as far as its numbers go. `on_closed` is called when they are final."""

    is_closed: bool
    on_closed: Callable[[], None]

    def snapshot(self) -> ProducerSnapshot | ConsumerSnapshot: ...


@attrs.define
class ChannelCounters:
    """Numbers of one channel. The first ones only grow; those from `waiting` on are how it is now. Sizes in bytes, the
    age in seconds."""

    put: int = 0
    put_size: int = 0
    got: int = 0
    done: int = 0
    failed: int = 0
    expired: int = 0
    dead: int = 0
    waiting: int = 0
    messages: int = 0
    size: int = 0
    in_hand: int = 0
    oldest: float = 0.0
    producers: int = 0
    consumers: int = 0
    dropped: int = 0

    def add(self, seen: ProducerSnapshot | ConsumerSnapshot) -> None:
        """Count what a producer, or a consumer, has done."""
        if isinstance(seen, ProducerSnapshot):
            self.put += seen.put
            self.put_size += seen.size
            return
        self.got += seen.got
        self.done += seen.acked
        self.failed += seen.failed
        self.expired += seen.expired
        self.dead += seen.dead

    def add_present(self, seen: ProducerSnapshot | ConsumerSnapshot) -> None:
        """Count also where it stands."""
        self.add(seen)
        if isinstance(seen, ProducerSnapshot):
            self.producers += 1
            self.waiting += seen.waiting
            return
        self.consumers += 1
        self.in_hand += seen.in_hand
        for feed in seen.feeds:
            self.messages += feed.messages
            self.size += feed.size
            self.oldest = max(self.oldest, feed.oldest or 0.0)


class ClientCounters:
    """The numbers of a client, by the labels of its channels. What has closed is remembered as sums."""

    def __init__(self) -> None:
        self._names = LabelLimiter()
        self._engines: dict[CountedEndpoint, None] = {}
        self._past: dict[str, ChannelCounters] = {}

    def label_of(self, channel: int, name: str | None) -> str:
        """What a channel is called, the first ones for good; one that has no name by its id."""
        return self._names.of(str(channel) if name is None else name)

    def follow(self, engine: CountedEndpoint) -> None:
        """Count a producer, or a consumer, that has been opened."""
        self._engines[engine] = None
        engine.on_closed = lambda: self._ended(engine)
        if engine.is_closed:  # already: a lease was lost at once
            self._ended(engine)

    def channels(self) -> dict[str, ChannelCounters]:
        """The numbers as they are now."""
        found = {label: attrs.evolve(past) for label, past in self._past.items()}
        for engine in self._engines:
            seen = engine.snapshot()
            found.setdefault(self.label_of(seen.channel, seen.name), ChannelCounters()).add_present(seen)
        return found

    def _ended(self, engine: CountedEndpoint) -> None:
        del self._engines[engine]
        engine.on_closed = lambda: None  # it may be closed again
        seen = engine.snapshot()
        self._past.setdefault(self.label_of(seen.channel, seen.name), ChannelCounters()).add(seen)
