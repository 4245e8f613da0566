"""Metrics for Prometheus about channels. Needs the extra `metrics`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from lifecycle._metrics._collector import Collector
from lifecycle._metrics._metric import NAMES, Metric

from ._counters import ChannelCounters

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from actors.mq._client import KvClient
    from lifecycle._metrics._collector import Sample

    from ._snapshots import ChannelSnapshot

EVENTS: Final = ("put", "got", "done", "failed", "expired", "dead")
"""What can become of a message: values of the label `event`, and fields of `ChannelCounters`."""

_CHANNEL: Final = {"channel": NAMES}
_VIEW: Final = {**_CHANNEL, "view": ("client", "store")}
_ROLE: Final = {**_VIEW, "role": ("producer", "consumer")}

METRICS: Final = (
    Metric("tenure_channels_messages", "counter", "What became of messages, here.", {**_CHANNEL, "event": EVENTS}),
    Metric("tenure_channels_put_bytes", "counter", "Bytes of the messages that were put here.", _CHANNEL),
    Metric("tenure_channels_waiting", "gauge", "Messages that wait here to be put.", _CHANNEL),
    Metric("tenure_channels_backlog", "gauge", "Messages that are not done.", _VIEW),
    Metric("tenure_channels_backlog_bytes", "gauge", "Bytes that they have.", _VIEW),
    Metric("tenure_channels_oldest_seconds", "gauge", "For how long the first of them has been there.", _VIEW),
    Metric("tenure_channels_in_hand", "gauge", "Messages in the hands of consumers.", _VIEW),
    Metric("tenure_channels_members", "gauge", "Producers and consumers.", _ROLE),
    Metric("tenure_channels_dead_letters", "gauge", "Dead letters that nobody has read, in the store.", _CHANNEL),
    Metric("tenure_channels_dropped_dead_letters", "gauge", "Dead letters that were too many, and are lost.", _CHANNEL),
)
"""Every metric there is. `view` is *client* for what this client has, and *store* for all that a survey has found."""


@final
class ChannelMetrics(Collector):
    """The numbers of a client's channels as metrics. No more than 200 channels have labels of their own, the first that
    were used; all others are *other*.

    What its producers and consumers know is told without asking a store. Give `show` the result of `client.channels()`
    from time to time, and what the whole channels have is told too.

    Make it in the client's own thread; to be read in any: a registry of another thread waits for that one to answer,
    and gets nothing once it is over. Counters never go down, whoever closes.

    Registers itself nowhere: `page` is its own, `registry.register(metrics)` gives it to a registry. Raises
    `MetricsUnavailable` where prometheus-client is not installed.
    """

    def __init__(self, client: KvClient) -> None:
        super().__init__(METRICS)
        self._figures = client.figures
        self._shown: dict[str, ChannelCounters] = {}

    def show(self, channels: Iterable[ChannelSnapshot]) -> None:
        """Tell what a survey has found, in place of the one before."""
        shown: dict[str, ChannelCounters] = {}
        for channel in channels:
            sums = shown.setdefault(self._figures.label_of(channel.id, channel.name), ChannelCounters())
            sums.messages += channel.messages
            sums.size += channel.size
            sums.in_hand += channel.in_hand
            sums.oldest = max(sums.oldest, channel.oldest or 0.0)
            sums.producers += len(channel.producers)
            sums.consumers += len(channel.consumers)
            sums.dead += channel.dead_letters.messages
            sums.dropped += channel.dead_letters.dropped
        self._shown = shown

    def samples_(self) -> Iterator[Sample]:
        for label, sums in self._figures.channels().items():
            for event in EVENTS:
                yield "tenure_channels_messages", (label, event), getattr(sums, event)
            yield "tenure_channels_put_bytes", (label,), sums.put_size
            yield "tenure_channels_waiting", (label,), sums.waiting
            yield from _present(sums, label, "client")
        for label, sums in self._shown.items():
            yield "tenure_channels_dead_letters", (label,), sums.dead
            yield "tenure_channels_dropped_dead_letters", (label,), sums.dropped
            yield from _present(sums, label, "store")


def _present(sums: ChannelCounters, label: str, view: str) -> Iterator[Sample]:
    yield "tenure_channels_backlog", (label, view), sums.messages
    yield "tenure_channels_backlog_bytes", (label, view), sums.size
    yield "tenure_channels_oldest_seconds", (label, view), sums.oldest
    yield "tenure_channels_in_hand", (label, view), sums.in_hand
    yield "tenure_channels_members", (label, view, "producer"), sums.producers
    yield "tenure_channels_members", (label, view, "consumer"), sums.consumers
