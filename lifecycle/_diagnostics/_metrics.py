"""The Prometheus collector for the runtime. Requires the `metrics` extra."""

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
    """A Prometheus collector that exports diagnostics snapshots with fixed label values.

    `source` returns a snapshot: pass `DiagnosticsSampler.sample` or a function that calls `diagnose`. Create the
    collector in the Trio thread. Other threads can collect from it; they block until the snapshot is taken, and get no
    metrics after Trio exits. Counters never decrease, even when their sources are removed.

    Serve `page` or call `registry.register(metrics)`; registration is not automatic. Raises `MetricsUnavailable` if
    prometheus-client is not installed.
    """

    def __init__(self, source: Callable[[], DiagnosticsSnapshot]) -> None:
        super().__init__(METRICS.values())
        self._source = source

    def samples_(self) -> Iterable[Sample]:
        return samples(self._source())
