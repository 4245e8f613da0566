"""Errors raised by metrics collectors."""

from __future__ import annotations

from lifecycle._errors import OperationalError


class MetricsUnavailable(OperationalError):
    """Metrics were asked for where the package `prometheus-client` is not installed."""

    def __str__(self) -> str:
        return "metrics need the package prometheus-client, which is not installed: pip install prometheus-client"
