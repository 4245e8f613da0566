"""Prometheus metrics for a lease manager. Requires the `metrics` extra."""

from collections.abc import Iterator
from typing import Final, final

from lifecycle._metrics._collector import Collector, Sample
from lifecycle._metrics._metric import NAMES, Metric

lazy from ._manager import LeaseManager

_MANAGER: Final = {"manager": NAMES}

METRICS: Final = (
    Metric("tenure_leases_running", "gauge", "1 if the lease manager is running, otherwise 0.", _MANAGER),
    Metric("tenure_leases_kept", "gauge", "Leases being renewed.", _MANAGER),
    Metric("tenure_leases_handles", "gauge", "Active lease handles.", _MANAGER),
    Metric("tenure_leases_first_loss_seconds", "gauge", "Time until the earliest lease deadline.", _MANAGER),
    Metric("tenure_leases_renewals", "counter", "Successful lease renewals.", _MANAGER),
    Metric("tenure_leases_failed_renewals", "counter", "Failed lease renewals.", _MANAGER),
    Metric("tenure_leases_lost", "counter", "Leases lost.", _MANAGER),
    Metric("tenure_leases_calls", "counter", "Keepalive requests sent to stores.", _MANAGER),
    Metric("tenure_leases_calls_in_flight", "gauge", "Keepalive requests in flight.", _MANAGER),
)
"""The metric definitions. The `manager` label is the manager's name."""


@final
class LeaseMetrics(Collector):
    """A Prometheus collector for a lease manager.

    Create it in the manager's thread. A scrape from another thread waits for the Trio thread, and returns nothing after
    the run ends.

    It is not registered automatically: use `page`, or call `registry.register(metrics)`. Raises `MetricsUnavailable`
    without prometheus-client.
    """

    def __init__(self, manager: LeaseManager) -> None:
        super().__init__(METRICS)
        self._manager = manager

    def samples_(self) -> Iterator[Sample]:
        label, seen = (self._manager.name,), self._manager.snapshot(most=0)
        yield "tenure_leases_running", label, seen.running
        yield "tenure_leases_kept", label, seen.left_out
        yield "tenure_leases_handles", label, seen.handles
        if seen.first_loss_in is not None:
            yield "tenure_leases_first_loss_seconds", label, seen.first_loss_in
        yield "tenure_leases_renewals", label, seen.renewals
        yield "tenure_leases_failed_renewals", label, seen.failures
        yield "tenure_leases_lost", label, seen.losses
        yield "tenure_leases_calls", label, seen.calls
        yield "tenure_leases_calls_in_flight", label, seen.calls_in_flight
