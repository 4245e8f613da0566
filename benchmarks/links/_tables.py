"""The cost and latency table of the link benchmarks."""

from collections.abc import Mapping

from benchmarks._common._harness import Results


def costs(results: Results) -> dict[str, dict[str, float]]:
    """Return CPU (both processes) and wall microseconds per message for each case.

    Latency cases also have percentiles in milliseconds and the concurrent bulk throughput in MB/s.
    """
    found: dict[str, dict[str, float]] = {}
    for name in results.samples:
        cpu, wall = results.rate(name, "cpu"), results.rate(name, "wall")
        if not cpu or not wall:
            continue
        found[name] = {"cpu_us": 1e6 / cpu, "wall_us": 1e6 / wall}
        for key, unit in (("p50", 1e-3), ("p99", 1e-3), ("streamed", 1e6)):
            value = results.extra(name, key)
            if value is not None:
                found[name][key] = value / unit
    return found


def cost_lines(found: Mapping[str, Mapping[str, float]]) -> list[str]:
    """Format the result of `costs` as a table grouped by workload."""
    head = f"{'between two processes':<28}{'CPU us':>10}{'wall us':>10}{'p50 ms':>10}{'p99 ms':>10}{'MB/s':>10}"
    lines = ["", head, "-" * len(head)]
    for name in sorted(found, key=lambda name: name.partition(".")[::-1]):
        row = "".join(_short(found[name].get(key)) for key in ("cpu_us", "wall_us", "p50", "p99", "streamed"))
        lines.append(f"{name:<28}{row}")
    return lines


def _short(value: float | None) -> str:
    return f"{'-' if not value else f'{value:,.0f}' if value >= 100 else f'{value:.3g}':>10}"
