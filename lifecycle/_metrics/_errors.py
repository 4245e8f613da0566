"""Errors raised by metrics collectors."""

from __future__ import annotations

from lifecycle._errors import OperationalError


class MetricsUnavailable(OperationalError):
    """Metrics require `prometheus-client`, which is not installed."""

    def __str__(self) -> str:
        return "Metrics require prometheus-client. Install it with: pip install prometheus-client"
