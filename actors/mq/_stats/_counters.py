"""Per-channel counters of one client, including its closed producers and consumers."""

import attrs

from actors._queue_metrics import ChannelCounters
from lifecycle._metrics._label_limit import LabelLimiter
lazy from actors.mq._consumer._engine import ConsumerEngine
lazy from actors.mq._producer._engine import ProducerEngine

from ._local import ConsumerSnapshot, ProducerSnapshot


class ClientCounters:
    """A client's counters by channel label. Closed endpoints are kept as totals."""

    def __init__(self) -> None:
        self._names = LabelLimiter()
        self._engines: dict[ProducerEngine | ConsumerEngine, None] = {}
        self._past: dict[str, ChannelCounters] = {}

    def label_of(self, channel: int, name: str | None) -> str:
        """Return a channel's metric label: its name or id, subject to the label limit."""
        return self._names.of(str(channel) if name is None else name)

    def follow(self, engine: ProducerEngine | ConsumerEngine) -> None:
        """Start counting a newly opened endpoint."""
        self._engines[engine] = None
        engine.on_closed = lambda: self._ended(engine)
        if engine.has_left:  # it lost its lease immediately
            self._ended(engine)

    def channels(self) -> dict[str, ChannelCounters]:
        """Return the current counters."""
        found = {label: attrs.evolve(past) for label, past in self._past.items()}
        for engine in self._engines:
            seen = engine.snapshot()
            _add_present(found.setdefault(self.label_of(seen.channel, seen.name), ChannelCounters()), seen)
        return found

    def _ended(self, engine: ProducerEngine | ConsumerEngine) -> None:
        del self._engines[engine]
        engine.on_closed = lambda: None  # close() may be called again
        seen = engine.snapshot()
        _add(self._past.setdefault(self.label_of(seen.channel, seen.name), ChannelCounters()), seen)


def _add(sums: ChannelCounters, seen: ProducerSnapshot | ConsumerSnapshot) -> None:
    """Add an endpoint's counters."""
    if isinstance(seen, ProducerSnapshot):
        sums.put += seen.put
        sums.put_size += seen.size
        return
    sums.got += seen.got
    sums.done += seen.acked
    sums.failed += seen.failed
    sums.expired += seen.expired
    sums.dead += seen.dead


def _add_present(sums: ChannelCounters, seen: ProducerSnapshot | ConsumerSnapshot) -> None:
    """Add an open endpoint's counters and gauges."""
    _add(sums, seen)
    if isinstance(seen, ProducerSnapshot):
        sums.producers += 1
        sums.waiting += seen.waiting
        return
    sums.consumers += 1
    sums.in_hand += seen.in_hand
    for feed in seen.feeds:
        sums.messages += feed.messages
        sums.size += feed.size
        sums.oldest = max(sums.oldest, feed.oldest or 0.0)
