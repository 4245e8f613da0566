"""A metric: its name, what it says, and the values that its labels can have."""

from __future__ import annotations

from math import prod
from typing import TYPE_CHECKING, Final, Literal, TypeAlias

import attrs

from ._label_limit import MAX_NAMES

if TYPE_CHECKING:
    from collections.abc import Mapping

    from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

    Family: TypeAlias = CounterMetricFamily | GaugeMetricFamily | HistogramMetricFamily

MetricKind: TypeAlias = Literal["gauge", "counter", "histogram"]

NAMES: Final[tuple[str, ...]] = ()
"""In place of the values of a label that is for names: as many as `MAX_NAMES`, and one for all others."""


@attrs.frozen
class Metric:
    """One metric. `labels` has for each label the values that it can have, or `NAMES`."""

    name: str
    kind: MetricKind
    text: str
    labels: Mapping[str, tuple[str, ...]] = attrs.Factory(dict[str, tuple[str, ...]])

    @property
    def series(self) -> int:
        """How many series it can have, at most."""
        named = MAX_NAMES + 1 if NAMES in self.labels.values() else 1  # several names are those of one thing
        return named * prod(len(values) or 1 for values in self.labels.values())

    @property
    def shown(self) -> str:
        """What Prometheus calls it."""
        return f"{self.name}_total" if self.kind == "counter" else self.name

    def family(self) -> Family:
        """The same for prometheus-client, without samples."""
        from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

        labels = tuple(self.labels)
        if self.kind == "counter":
            return CounterMetricFamily(self.name, self.text, labels=labels)
        if self.kind == "gauge":
            return GaugeMetricFamily(self.name, self.text, labels=labels)
        return HistogramMetricFamily(self.name, self.text, labels=labels)
