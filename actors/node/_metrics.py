"""Prometheus metrics for a node and its links. Requires the `metrics` extra."""

from collections import Counter
from collections.abc import Iterator
from typing import Final, final

from lifecycle._metrics._collector import Collector, Sample
from lifecycle._metrics._label_limit import LabelLimiter
from lifecycle._metrics._metric import NAMES, Metric

lazy from ._node import Node

_NODE: Final = {"node": NAMES}
_PEER: Final = {**_NODE, "peer": NAMES}
_SENT: Final = {**_PEER, "direction": ("sent", "received")}

METRICS: Final = (
    Metric("tenure_links_up", "gauge", "Links that are up.", _PEER),
    Metric("tenure_links_opened", "counter", "Links established, including reconnects.", _PEER),
    Metric("tenure_links_frames", "counter", "Frames transferred.", _SENT),
    Metric("tenure_links_expired_frames", "counter", "Frames that expired in the send queue.", _PEER),
    Metric("tenure_links_bytes", "counter", "Bytes on the wire.", _SENT),
    Metric("tenure_links_queued_bytes", "gauge", "Bytes in the send queue.", {**_PEER, "lane": ("control", "bulk")}),
    Metric("tenure_links_round_trip_seconds", "gauge", "Round-trip time to the peer.", _PEER),
    Metric("tenure_nodes_running", "gauge", "1 while the node is running.", _NODE),
    Metric("tenure_nodes_refs", "gauge", "Refs held to remote actors.", _PEER),
    Metric("tenure_nodes_requests", "gauge", "Remote requests in flight.", _SENT),
    Metric("tenure_nodes_refused_messages", "counter", "Incoming tells that were rejected.", _NODE),
    Metric(
        "tenure_nodes_refused_connections",
        "counter",
        "Incoming connections that were rejected.",
        {**_NODE, "reason": NAMES},
    ),
)
"""The metric definitions. The `node` label is the local node, and `peer` is the remote one."""


@final
class NodeMetrics(Collector):
    """A Prometheus collector for a node and its links.

    The first 200 peers get their own label, and the rest share `other`. Counters do not reset on reconnect.

    Create it in the node's thread. A scrape from another thread waits for the node's thread, and is empty once that has
    finished. Serve the handler `page`, or call `registry.register(metrics)`; it does not register itself.

    Raises `MetricsUnavailable` if prometheus-client is not installed.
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
