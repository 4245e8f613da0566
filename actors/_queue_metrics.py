"""The `tenure_channels_*` metrics, which cover both the channels of a client and the job queues of an app."""

from collections.abc import Iterator
from typing import Final, Protocol

import attrs

from lifecycle._metrics._collector import Collector, Sample
from lifecycle._metrics._metric import NAMES, Metric

EVENTS: Final = ("put", "got", "done", "failed", "expired", "dead")
"""Message outcomes: the values of the `event` label, and fields of `ChannelCounters`."""

_CHANNEL: Final = {"channel": NAMES}
_VIEW: Final = {**_CHANNEL, "view": ("client", "store")}
_ROLE: Final = {**_VIEW, "role": ("producer", "consumer")}

METRICS: Final = (
    Metric("tenure_channels_messages", "counter", "Messages by outcome.", {**_CHANNEL, "event": EVENTS}),
    Metric("tenure_channels_put_bytes", "counter", "Bytes put by this client.", _CHANNEL),
    Metric("tenure_channels_waiting", "gauge", "Messages queued in this client's producers.", _CHANNEL),
    Metric("tenure_channels_backlog", "gauge", "Unacknowledged messages.", _VIEW),
    Metric("tenure_channels_backlog_bytes", "gauge", "Bytes of unacknowledged messages.", _VIEW),
    Metric("tenure_channels_oldest_seconds", "gauge", "Time since the oldest message became due.", _VIEW),
    Metric("tenure_channels_in_hand", "gauge", "Messages in flight.", _VIEW),
    Metric("tenure_channels_members", "gauge", "Producers and consumers.", _ROLE),
    Metric("tenure_channels_dead_letters", "gauge", "Dead letters in the store.", _CHANNEL),
    Metric("tenure_channels_dropped_dead_letters", "gauge", "Dead letters dropped by the limit.", _CHANNEL),
)
"""All channel metrics. `view` is "client" for this client's share, and "store" for `ChannelMetrics.show`."""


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


class CounterSource(Protocol):
    """A channel client's counters, or those of an app on the job table."""

    def channels(self) -> dict[str, ChannelCounters]:
        """Return the current counters, by label."""
        ...


class QueueMetrics(Collector):
    """A Prometheus collector for this process's share of some queues."""

    def __init__(self, source: CounterSource) -> None:
        super().__init__(METRICS)
        self._source = source

    def samples_(self) -> Iterator[Sample]:
        for label, sums in self._source.channels().items():
            for event in EVENTS:
                yield "tenure_channels_messages", (label, event), getattr(sums, event)
            yield "tenure_channels_put_bytes", (label,), sums.put_size
            yield "tenure_channels_waiting", (label,), sums.waiting
            yield from gauges(sums, label, "client")


def gauges(sums: ChannelCounters, label: str, view: str) -> Iterator[Sample]:
    """Yield the gauges that both views have."""
    yield "tenure_channels_backlog", (label, view), sums.messages
    yield "tenure_channels_backlog_bytes", (label, view), sums.size
    yield "tenure_channels_oldest_seconds", (label, view), sums.oldest
    yield "tenure_channels_in_hand", (label, view), sums.in_hand
    yield "tenure_channels_members", (label, view, "producer"), sums.producers
    yield "tenure_channels_members", (label, view, "consumer"), sums.consumers
