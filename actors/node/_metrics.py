"""Metrics for Prometheus about a node and its links. Needs the extra `metrics`."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, final

from lifecycle._metrics._collector import Collector
from lifecycle._metrics._label_limit import LabelLimiter
from lifecycle._metrics._metric import NAMES, Metric

if TYPE_CHECKING:
    from collections.abc import Iterator

    from lifecycle._metrics._collector import Sample

    from ._node import Node

_NODE: Final = {"node": NAMES}
_PEER: Final = {**_NODE, "peer": NAMES}
_SENT: Final = {**_PEER, "direction": ("sent", "received")}

METRICS: Final = (
    Metric("tenure_links_up", "gauge", "Links that are up.", _PEER),
    Metric("tenure_links_opened", "counter", "Links that came up, again after each loss.", _PEER),
    Metric("tenure_links_frames", "counter", "Frames that were carried.", _SENT),
    Metric("tenure_links_expired_frames", "counter", "Frames that were too late to be sent.", _PEER),
    Metric("tenure_links_bytes", "counter", "Bytes on the wire.", _SENT),
    Metric("tenure_links_queued_bytes", "gauge", "Bytes that wait to be sent.", {**_PEER, "lane": ("control", "bulk")}),
    Metric("tenure_links_round_trip_seconds", "gauge", "The time to the other node and back.", _PEER),
    Metric("tenure_nodes_running", "gauge", "1 while the node listens and dials.", _NODE),
    Metric("tenure_nodes_refs", "gauge", "Actors of other nodes that are known here.", _PEER),
    Metric("tenure_nodes_requests", "gauge", "Requests without an answer, to and from other nodes.", _SENT),
    Metric("tenure_nodes_refused_messages", "counter", "Messages that could not be taken.", _NODE),
    Metric(
        "tenure_nodes_refused_connections",
        "counter",
        "Connections that never became links.",
        {**_NODE, "reason": NAMES},
    ),
)
"""Every metric there is. `node` is this one, `peer` the one at the other end."""


@final
class NodeMetrics(Collector):
    """The numbers of a node and its links as metrics. No more than 200 other nodes have labels of their own, the first
    that were linked; all others are *other*.

    Make it in the node's own thread; to be read in any: a registry of another thread waits for that one to answer, and
    gets nothing once it is over. Counters never go down, however often a link is renewed.

    Registers itself nowhere: `page` is its own, `registry.register(metrics)` gives it to a registry. Raises
    `MetricsUnavailable` where prometheus-client is not installed.
    """

    def __init__(self, node: Node) -> None:
        super().__init__(METRICS)
        self._node = node
        self._reasons = LabelLimiter()

    def samples_(self) -> Iterator[Sample]:
        node, local = self._node, self._node.home_
        label = (node.name,)
        refs, asked, in_hand, refused = Counter[str](), Counter[str](), Counter[str](), Counter[str]()
        for name, session in local.sessions.items():
            peer = local.link_counters.names.of(name)
            refs[peer] += session.refs
            asked[peer] += len(session.asks)
            in_hand[peer] += len(session.inbound_asks)
        for peer, sums in local.link_counters.nodes().items():
            labels = (*label, peer)
            yield "tenure_links_up", labels, sums.up
            yield "tenure_links_opened", labels, sums.opened
            yield "tenure_links_frames", (*labels, "sent"), sums.frames_sent
            yield "tenure_links_frames", (*labels, "received"), sums.frames_received
            yield "tenure_links_expired_frames", labels, sums.frames_expired
            yield "tenure_links_bytes", (*labels, "sent"), sums.bytes_sent
            yield "tenure_links_bytes", (*labels, "received"), sums.bytes_received
            yield "tenure_links_queued_bytes", (*labels, "control"), sums.control_queued
            yield "tenure_links_queued_bytes", (*labels, "bulk"), sums.bulk_queued
            if sums.round_trip is not None:
                yield "tenure_links_round_trip_seconds", labels, sums.round_trip
            yield "tenure_nodes_refs", labels, refs[peer]
            yield "tenure_nodes_requests", (*labels, "sent"), asked[peer]
            yield "tenure_nodes_requests", (*labels, "received"), in_hand[peer]
        yield "tenure_nodes_running", label, node.is_running
        yield "tenure_nodes_refused_messages", label, local.refused
        for why, count in node.refused.items():
            refused[self._reasons.of(why)] += count
        for reason, count in refused.items():
            yield "tenure_nodes_refused_connections", (*label, reason), count
