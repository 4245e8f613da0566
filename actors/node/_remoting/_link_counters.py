"""What the links of a node have carried, those that are over too."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

import attrs

from lifecycle._metrics._label_limit import LabelLimiter

if TYPE_CHECKING:
    from transport.link import Link, LinkStats


@attrs.define
class LinkTotals:
    """Sums over the links to one node, or to all that have no label of their own. The first ones only grow; those from
    `up` on are how it is now."""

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
    """The longest."""

    def add(self, seen: LinkStats) -> None:
        """Count what a link has carried."""
        self.frames_sent += seen.frames_sent
        self.frames_expired += seen.frames_expired
        self.frames_received += seen.frames_received
        self.bytes_sent += seen.bytes_sent
        self.bytes_received += seen.bytes_received

    def add_present(self, seen: LinkStats) -> None:
        """Count also what it holds."""
        self.add(seen)
        self.up += 1
        self.control_queued += seen.control_queued
        self.bulk_queued += seen.bulk_queued
        if seen.round_trip is not None:
            self.round_trip = max(seen.round_trip, self.round_trip or 0.0)


@final
class LinkCounters:
    """The sums by node: no more than 200 are told apart, the first ones."""

    def __init__(self) -> None:
        self.names: LabelLimiter = LabelLimiter()
        self._links: dict[Link, str] = {}
        self._past: dict[str, LinkTotals] = {}

    def begin(self, node: str, link: Link) -> None:
        """There is a link."""
        label = self._links[link] = self.names.of(node)
        self._past.setdefault(label, LinkTotals()).opened += 1

    def end(self, link: Link) -> None:
        """It has ended."""
        label = self._links.pop(link, None)
        if label is not None:
            self._past[label].add(link.stats())

    def nodes(self) -> dict[str, LinkTotals]:
        """The sums as they are now, by the labels of the nodes."""
        found = {label: attrs.evolve(past) for label, past in self._past.items()}
        for link, label in self._links.items():
            found[label].add_present(link.stats())
        return found
