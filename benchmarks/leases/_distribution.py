"""Times that are no rate: how they are spread over many leases, and figures that go by them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from math import ceil

import attrs

from benchmarks._common._harness import By, Results
from benchmarks._common._results import Figure, Kind


@attrs.frozen
class Spread:
    """Seconds from an event to what follows it, for many leases of one TTL."""

    ttl: int
    seconds: tuple[float, ...]
    late: float | None = None
    """By how much the last one missed its time, in milliseconds, where each has a time."""

    @classmethod
    def of(cls, parts: Iterable[Spread]) -> Spread:
        """Several measurements as one."""
        parts = list(parts)
        late = [part.late for part in parts if part.late is not None]
        return cls(parts[0].ttl, tuple(s for part in parts for s in part.seconds), max(late, default=None))

    def within(self, share: float) -> float:
        """The seconds within which this share of them had come."""
        return sorted(self.seconds)[ceil(share * len(self.seconds)) - 1]

    def figures(self) -> dict[str, float]:
        """Seconds, but for `ttls`, the longest as a part of the TTL, and `late_ms`."""
        longest = max(self.seconds)
        found = {"ttl": self.ttl, "count": len(self.seconds), "p50": self.within(0.5), "p99": self.within(0.99)}
        late = {} if self.late is None else {"late_ms": self.late}
        return {**found, "max": longest, "ttls": longest / self.ttl, **late}


class Measured(Results):
    """The samples of a run, and the spreads beside them, whose figures are extras too."""

    def __init__(self, results: Results, spreads: Mapping[str, Spread]) -> None:
        super().__init__()
        self.samples = results.samples
        self.failed = results.failed
        self.spreads = spreads

    def extra(self, case: str, key: str) -> float | None:
        """What a case measured beside its time, or one of the figures of a spread."""
        spread = self.spreads.get(case)
        return super().extra(case, key) if spread is None else spread.figures().get(key)


@attrs.frozen
class Most(Figure):
    """A figure that is an extra of one case, and wanted to be at most so much."""

    theirs: str = ""
    kind: Kind = "bytes"
    key: str = "bytes_each"

    def value(self, results: Results, by: By | None = None) -> float | None:
        """None when the case did not run."""
        return results.extra(self.ours, self.key)


def spread_lines(spreads: Mapping[str, Spread]) -> list[str]:
    """The spreads, for people."""
    lines = ["", f"{'seconds until':<24}{'TTL':>8}{'count':>8}{'p50':>8}{'p99':>8}{'max':>8}", "-" * 64]
    for name, spread in spreads.items():
        found = spread.figures()
        times = "".join(f"{found[key]:>8.2f}" for key in ("p50", "p99", "max"))
        lines.append(f"{name:<24}{spread.ttl:>8}{len(spread.seconds):>8,}{times}")
    return lines
