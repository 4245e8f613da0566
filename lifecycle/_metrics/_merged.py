"""A collector that aggregates a changing set of collectors."""

from collections import defaultdict
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from operator import add
from typing import Final, final

from ._collector import Collector, Sample
from ._histogram import Histogram
from ._label_limit import LabelLimiter
from ._metric import NAMES

type Series = tuple[str, tuple[str, ...]]

_NOT_ADDITIVE: Final[dict[str, Callable[[float, float], float]]] = {
    "tenure_channels_oldest_seconds": max,
    "tenure_entities_dead_letters": max,
    "tenure_entities_due_messages": max,
    "tenure_entities_partitions": max,
    "tenure_leases_first_loss_seconds": min,
    "tenure_leases_running": min,
    "tenure_links_round_trip_seconds": max,
    "tenure_nodes_running": min,
    "tenure_tubes_up": min,
}
"""Gauges that report their worst value instead of a sum."""


@final
class MergedMetrics(Collector):
    """A collector that reports each counter and gauge of its members once, summed over the members.

    Counters accumulate increments, so a member that leaves loses no counts and one that returns repeats none.
    """

    def __init__(self) -> None:
        super().__init__(())
        self._members: dict[Collector, dict[Series, float]] = {}  # with the last value of each counter
        self._totals = defaultdict[Series, float](float)
        self._limiters = defaultdict[str, LabelLimiter](LabelLimiter)

    @contextmanager
    def including(self, member: Collector) -> Generator[None]:
        """Include `member`, which must have no histograms, for a `with` block."""
        self._definitions.update(member._definitions)
        self._counters.update(member._counters)
        self._members[member] = dict(_values(member))
        try:
            yield
        finally:
            self._read(member, {})
            del self._members[member]

    def samples_(self) -> Iterator[Sample]:
        gauges: dict[Series, float] = {}
        for member in self._members:
            self._read(member, gauges)
        for (name, labels), value in (self._totals | gauges).items():
            yield name, labels, value

    def _read(self, member: Collector, gauges: dict[Series, float]) -> None:
        last = self._members[member]
        for series, value in _values(member):
            name, merged = series[0], self._limited(*series)
            if name in self._counters:
                self._totals[merged] += max(0, value - last.get(series, 0))
                last[series] = value
            else:
                gauges[merged] = _NOT_ADDITIVE.get(name, add)(gauges[merged], value) if merged in gauges else value

    def _limited(self, name: str, values: tuple[str, ...]) -> Series:
        """Bound the label values across members; each member bounds only its own."""
        labels = zip(self._definitions[name].labels.items(), values, strict=True)
        return name, tuple(
            self._limiters[label].of(value) if allowed == NAMES else value for (label, allowed), value in labels
        )


def _values(member: Collector) -> Iterator[tuple[Series, float]]:
    for name, labels, value in member.samples_():
        assert not isinstance(value, Histogram), name
        yield (name, labels), value
