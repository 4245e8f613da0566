"""Latency distributions, and figures that are derived from them."""

from collections.abc import Iterable, Mapping
from math import ceil

import attrs

from benchmarks._common._harness import Results, TimeSource
from benchmarks._common._results import Figure, Kind


@attrs.frozen
class Distribution:
    """Latencies in seconds for many leases with the same TTL."""

    ttl: int
    seconds: tuple[float, ...]
    late: float | None = None
    """The worst deadline overshoot in milliseconds, if there is a deadline."""

    @classmethod
    def of(cls, parts: Iterable[Distribution]) -> Distribution:
        """Merge several distributions."""
        parts = list(parts)
        late = [part.late for part in parts if part.late is not None]
        return cls(parts[0].ttl, tuple(s for part in parts for s in part.seconds), max(late, default=None))

    def quantile(self, share: float) -> float:
        """Return the given quantile in seconds."""
        return sorted(self.seconds)[ceil(share * len(self.seconds)) - 1]

    def figures(self) -> dict[str, float]:
        """Return summary statistics in seconds, except `ttls` (the maximum divided by the TTL) and `late_ms`."""
        longest = max(self.seconds)
        found = {"ttl": self.ttl, "count": len(self.seconds), "p50": self.quantile(0.5), "p99": self.quantile(0.99)}
        late = {} if self.late is None else {"late_ms": self.late}
        return {**found, "max": longest, "ttls": longest / self.ttl, **late}


class ResultsWithDistributions(Results):
    """Results that also expose distribution statistics through `extra`."""

    def __init__(self, results: Results, distributions: Mapping[str, Distribution]) -> None:
        super().__init__()
        self.samples = results.samples
        self.failed = results.failed
        self.distributions = distributions

    def extra(self, case: str, key: str) -> float | None:
        """Return a case's additional measurement, or a statistic of a distribution."""
        spread = self.distributions.get(case)
        return super().extra(case, key) if spread is None else spread.figures().get(key)


@attrs.frozen
class BoundedFigure(Figure):
    """A figure that reads one additional measurement of a case, with a maximum target."""

    theirs: str = ""
    kind: Kind = "bytes"
    key: str = "bytes_each"

    def value(self, results: Results, by: TimeSource | None = None) -> float | None:
        """Return the measurement, or None if the case did not run."""
        return results.extra(self.ours, self.key)


def distribution_lines(distributions: Mapping[str, Distribution]) -> list[str]:
    """Format the distributions as a table."""
    lines = ["", f"{'seconds until':<24}{'TTL':>8}{'count':>8}{'p50':>8}{'p99':>8}{'max':>8}", "-" * 64]
    for name, spread in distributions.items():
        found = spread.figures()
        times = "".join(f"{found[key]:>8.2f}" for key in ("p50", "p99", "max"))
        lines.append(f"{name:<24}{spread.ttl:>8}{len(spread.seconds):>8,}{times}")
    return lines
