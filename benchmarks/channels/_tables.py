"""Absolute rates and the throughput table of the channel benchmarks."""

from collections.abc import Mapping
from math import inf

import attrs

from benchmarks._common._harness import Results, TimeSource
from benchmarks._common._results import Figure


@attrs.frozen
class AbsoluteRate(Figure):
    """A wall-time rate, in multiples of `unit` operations per second, with a minimum target."""

    theirs: str = ""
    target: float = 0.0
    by: TimeSource = "wall"
    unit: float = 1.0

    def value(self, results: Results, by: TimeSource | None = None) -> float | None:
        """Return the rate, or None if the case did not run."""
        rate = results.rate(self.ours, "wall")
        return None if rate is None else rate / self.unit


def flows(results: Results, sizes: Mapping[str, int]) -> dict[str, dict[str, float]]:
    """Summarize each multiprocess case.

    Returns messages and MB per second, put and end-to-end latency in milliseconds (the latter for unloaded cases only),
    and CPU microseconds per message for the clients and for all processes.
    """
    found: dict[str, dict[str, float]] = {}
    for name, size in sizes.items():
        rate = results.rate(name, "wall")
        if rate is None or results.extra(name, "put_p50") is None:
            continue
        factors = {"put_p50": 1e3, "put_p99": 1e3, "p50": 1e3, "p99": 1e3, "cpu": 1e6}
        extras = {key: (results.extra(name, key) or 0.0) * factor for key, factor in factors.items()}
        extras["cpu_all"] = 1e6 / (results.rate(name, "cpu") or inf)
        found[name] = {"messages": rate, "megabytes": rate * size / 1e6, **extras}
    return found


def flow_lines(found: Mapping[str, Mapping[str, float]]) -> list[str]:
    """Format the result of `flows` as a table."""
    head = f"{'between processes':<24}{'msg/s':>10}{'MB/s':>8}{'put p50':>10}{'p99 ms':>8}{'sent p50':>10}{'p99 ms':>8}"
    lines = ["", f"{head}{'CPU us':>9}{'all':>8}", "-" * 95]
    for name, flow in sorted(found.items()):
        sent = f"{flow['p50']:>10.1f}{flow['p99']:>8.1f}" if flow["p50"] else f"{'-':>10}{'-':>8}"
        numbers = f"{flow['messages']:>10,.0f}{flow['megabytes']:>8,.1f}{flow['put_p50']:>10.1f}{flow['put_p99']:>8.1f}"
        lines.append(f"{name:<24}{numbers}{sent}{flow['cpu']:>9,.0f}{flow['cpu_all']:>8,.0f}")
    return lines if found else []
