"""Recognize a loop of messages, which would keep a shutdown from ever finishing its work. Sans-I/O."""

from collections.abc import Hashable
from math import inf
from typing import Final, final

import attrs

MIN_REPEATS: Final = 3
"""Fewer repetitions are a retry, which may have waited behind a long backlog."""

MAX_STEPS: Final = 16
"""Fewer repetitions, if they have mostly waited in mailboxes, are the steps of one of many jobs."""

MAX_REPEATS_IN_NO_TIME: Final = 5000
"""Ends a loop that lets no time pass, which would hang a virtual clock."""

MAX_HOPS: Final = 64
"""The senders and deliveries that a chain remembers. A loop that begins after these runs until the cutoff."""


@final
@attrs.frozen
class Chain[S]:
    """The history of a message, each of whose predecessors was being handled when the next was sent."""

    began: float
    source: S | None
    """The timer or background task that has begun it, if one has."""
    senders: frozenset[Hashable] = frozenset()
    deliveries: frozenset[Hashable] = frozenset()
    repeats: int = 0
    repeated_at: float = -inf
    repeats_at_once: int = 0
    busy: float = 0.0
    """The seconds for which the handlers of its predecessors have run."""

    def extended(self, sender: Hashable, delivery: Hashable, now: float, took: float) -> Chain[S]:
        """Return the history of the next message, which a handler sends after `took` seconds.

        `delivery` stands for its recipient and its class.
        """
        senders, busy = _remembering(self.senders, sender), self.busy + took
        if delivery not in self.deliveries:
            deliveries = _remembering(self.deliveries, delivery)
            repeats, repeated_at, at_once = self.repeats, self.repeated_at, self.repeats_at_once
        else:
            deliveries, repeats, repeated_at = self.deliveries, self.repeats + 1, now
            at_once = self.repeats_at_once + 1 if now == self.repeated_at else 1
        return Chain(self.began, self.source, senders, deliveries, repeats, repeated_at, at_once, busy)

    def is_endless(self, now: float, patience: float) -> bool:
        """Return whether the latest message continues a loop that has had `patience` seconds."""
        has_mostly_waited = self.busy < patience / 2
        if self.repeats < (MAX_STEPS if has_mostly_waited else MIN_REPEATS):
            return False
        return now - self.began >= patience or self.repeats_at_once > MAX_REPEATS_IN_NO_TIME


def _remembering(known: frozenset[Hashable], item: Hashable) -> frozenset[Hashable]:
    return known if item in known or len(known) >= MAX_HOPS else known | {item}
