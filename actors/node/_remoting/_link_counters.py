"""Cumulative traffic statistics of a node's open and closed links."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

import attrs

from lifecycle._metrics._label_limit import LabelLimiter

if TYPE_CHECKING:
    from transport.link import Link, LinkStats


@attrs.define
class LinkTotals:
    """Totals for one peer label. The fields before `up` are counters, and the rest are gauges."""

    opened: int = 0
    frames_sent: int = 0
    frames_expired: int = 0
    frames_received: int = 0
    bytes_sent: int = 0
    bytes_received: int = 0
    up: int = 0
    control_queued: int = 0
    bulk_queued: int = 0
    round_trip: float | None = None
    """The longest round-trip time, in seconds."""

    def add(self, seen: LinkStats) -> None:
        """Add a link's counters."""
        self.frames_sent += seen.frames_sent
        self.frames_expired += seen.frames_expired
        self.frames_received += seen.frames_received
        self.bytes_sent += seen.bytes_sent
        self.bytes_received += seen.bytes_received

    def add_present(self, seen: LinkStats) -> None:
        """Add an open link's counters and gauges."""
        self.add(seen)
        self.up += 1
        self.control_queued += seen.control_queued
        self.bulk_queued += seen.bulk_queued
        if seen.round_trip is not None:
            self.round_trip = max(seen.round_trip, self.round_trip or 0.0)


@final
class LinkCounters:
    """Link totals by peer. Peers after the first 200 share one label."""

    def __init__(self) -> None:
        self.names: LabelLimiter = LabelLimiter()
        self._links: dict[Link, str] = {}
        self._past: dict[str, LinkTotals] = {}

    def begin(self, node: str, link: Link) -> None:
        """Start tracking a link."""
        label = self._links[link] = self.names.of(node)
        self._past.setdefault(label, LinkTotals()).opened += 1

    def end(self, link: Link) -> None:
        """Add a closed link's counters to the totals."""
        label = self._links.pop(link, None)
        if label is not None:
            self._past[label].add(link.stats())

    def nodes(self) -> dict[str, LinkTotals]:
        """Return the current totals by peer label."""
        found = {label: attrs.evolve(past) for label, past in self._past.items()}
        for link, label in self._links.items():
            found[label].add_present(link.stats())
        return found
