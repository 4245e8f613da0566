"""Prometheus metrics for channels. Requires the `metrics` extra."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from lifecycle._metrics._collector import Collector
from lifecycle._metrics._metric import NAMES, Metric

from ._counters import ChannelCounters

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from actors.mq._client import ChannelClient
    from lifecycle._metrics._collector import Sample

    from ._snapshots import ChannelSnapshot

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
"""All channel metrics. `view` is "client" for this client's share, and "store" for the snapshots given to `show`."""


@final
class ChannelMetrics(Collector):
    """A Prometheus collector for a client's channels. After the first 200, channels share the label "other".

    It reports local counters without I/O; they never decrease when endpoints close. Pass the result of
    `client.channels()` to `show` periodically to report whole channels too.

    Create it in the client's thread. A scrape from another thread waits for that one, and is empty after its Trio run
    has ended. Serve `page`, or call `registry.register(metrics)`. Raises `MetricsUnavailable` if prometheus-client is
    not installed.
    """

    def __init__(self, client: ChannelClient) -> None:
        super().__init__(METRICS)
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
