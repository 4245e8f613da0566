"""Metric declarations."""

from collections.abc import Mapping
from math import prod
from typing import Final, Literal

import attrs
lazy from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

from ._label_limit import MAX_NAMES

type Family = CounterMetricFamily | GaugeMetricFamily | HistogramMetricFamily

type MetricKind = Literal["gauge", "counter", "histogram"]

NAMES: Final[tuple[str, ...]] = ()
"""The marker for a label with user-defined values: up to `MAX_NAMES`, plus one for the rest."""


@attrs.frozen
class Metric:
    """A metric declaration. `labels` maps each label to its allowed values or to `NAMES`."""

    name: str
    kind: MetricKind
    text: str
    labels: Mapping[str, tuple[str, ...]] = attrs.Factory(dict[str, tuple[str, ...]])

    @property
    def series(self) -> int:
        """The maximum number of series."""
        named = MAX_NAMES + 1 if NAMES in self.labels.values() else 1  # name labels identify one object together
        return named * prod(len(values) or 1 for values in self.labels.values())

    @property
    def shown(self) -> str:
        """The name in the exposition text."""
        return f"{self.name}_total" if self.kind == "counter" else self.name

    def family(self) -> Family:
        """Return an empty prometheus-client metric family."""
        labels = tuple(self.labels)
        if self.kind == "counter":
            return CounterMetricFamily(self.name, self.text, labels=labels)
        if self.kind == "gauge":
            return GaugeMetricFamily(self.name, self.text, labels=labels)
        return HistogramMetricFamily(self.name, self.text, labels=labels)
