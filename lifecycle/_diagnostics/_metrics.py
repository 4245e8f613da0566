"""Metrics for Prometheus: diagnostics snapshots as a collector. Needs the extra `metrics`."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from lifecycle._metrics._collector import Collector

from ._metric_definitions import METRICS
from ._metric_samples import samples

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from lifecycle._metrics._collector import Sample

    from ._diagnostics import DiagnosticsSnapshot


@final
class RuntimeMetrics(Collector):
    """The numbers of diagnostics snapshots as metrics, whose label values come from closed sets: whatever names the
    program uses, there are no more series.

    `source` takes the snapshots: `DiagnosticsSampler.sample`, or a function that calls `diagnose`. Make it in the
    runtime's own thread; to be read in any: a registry of another thread waits for the runtime to take the snapshot,
    and gets nothing once that is over. Counters never go down, though what they add up may come and go.

    Registers itself nowhere: `page` is its own, `registry.register(metrics)` gives it to a registry. Raises
    `MetricsUnavailable` where prometheus-client is not installed.
    """

    def __init__(self, source: Callable[[], DiagnosticsSnapshot]) -> None:
        super().__init__(METRICS.values())
        self._source = source

    def samples_(self) -> Iterable[Sample]:
        return samples(self._source())
