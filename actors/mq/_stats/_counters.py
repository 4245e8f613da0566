"""Per-channel counters of one client, including its closed producers and consumers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import attrs

from lifecycle._metrics._label_limit import LabelLimiter

from ._local import ProducerSnapshot

if TYPE_CHECKING:
    from collections.abc import Callable

    from ._local import ConsumerSnapshot


class CountedEndpoint(Protocol):
    """A producer or consumer with counters. `on_closed` is called when they are final."""

    is_closed: bool
    on_closed: Callable[[], None]

    def snapshot(self) -> ProducerSnapshot | ConsumerSnapshot: ...


@attrs.define
class ChannelCounters:
    """One channel's counters, followed from `waiting` on by its gauges. Sizes are in bytes and ages in seconds."""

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
        """Add an endpoint's counters."""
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
        """Add an open endpoint's counters and gauges."""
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
    """A client's counters by channel label. Closed endpoints are kept as totals."""

    def __init__(self) -> None:
        self._names = LabelLimiter()
        self._engines: dict[CountedEndpoint, None] = {}
        self._past: dict[str, ChannelCounters] = {}

    def label_of(self, channel: int, name: str | None) -> str:
        """Return a channel's metric label: its name or id, subject to the label limit."""
        return self._names.of(str(channel) if name is None else name)

    def follow(self, engine: CountedEndpoint) -> None:
        """Start counting a newly opened endpoint."""
        self._engines[engine] = None
        engine.on_closed = lambda: self._ended(engine)
        if engine.is_closed:  # it lost its lease immediately
            self._ended(engine)

    def channels(self) -> dict[str, ChannelCounters]:
        """Return the current counters."""
        found = {label: attrs.evolve(past) for label, past in self._past.items()}
        for engine in self._engines:
            seen = engine.snapshot()
            found.setdefault(self.label_of(seen.channel, seen.name), ChannelCounters()).add_present(seen)
        return found

    def _ended(self, engine: CountedEndpoint) -> None:
        del self._engines[engine]
        engine.on_closed = lambda: None  # close() may be called again
        seen = engine.snapshot()
        self._past.setdefault(self.label_of(seen.channel, seen.name), ChannelCounters()).add(seen)
