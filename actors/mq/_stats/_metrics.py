"""Prometheus metrics for channels. Requires the `metrics` extra."""

from collections.abc import Iterable, Iterator
from typing import final

from actors._queue_metrics import ChannelCounters, QueueMetrics, gauges
lazy from actors.mq._client import ChannelClient
lazy from lifecycle._metrics._collector import Sample

lazy from ._snapshots import ChannelSnapshot


@final
class ChannelMetrics(QueueMetrics):
    """A Prometheus collector for a client's channels. After the first 200, channels share the label "other".

    It reports local counters without I/O; they never decrease when endpoints close. Pass the result of
    `client.channels()` to `show` periodically to report whole channels too.

    Create it in the client's thread. A scrape from another thread waits for that one, and is empty after its Trio run
    has ended. Serve `page`, or call `registry.register(metrics)`. Raises `MetricsUnavailable` if prometheus-client is
    not installed.
    """

    def __init__(self, client: ChannelClient) -> None:
        super().__init__(client.figures)
        self._figures = client.figures
        self._shown: dict[str, ChannelCounters] = {}

    def show(self, channels: Iterable[ChannelSnapshot]) -> None:
        """Report these snapshots, replacing the previous ones."""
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
        yield from super().samples_()
        for label, sums in self._shown.items():
            yield "tenure_channels_dead_letters", (label,), sums.dead
            yield "tenure_channels_dropped_dead_letters", (label,), sums.dropped
            yield from gauges(sums, label, "store")
