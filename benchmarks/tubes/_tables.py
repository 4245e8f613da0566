"""Memory ratios and the per-command cost table of the tube benchmarks."""

from collections.abc import Mapping

import attrs

from benchmarks._common._harness import Results, TimeSource
from benchmarks._common._results import Figure, Kind


@attrs.frozen
class ExtraRatio(Figure):
    """The ratio of an additional measurement (`key`, memory by default) between two cases."""

    kind: Kind = "bytes"
    key: str = "bytes_each"

    def value(self, results: Results, by: TimeSource | None = None) -> float | None:
        """Return the ratio of the medians, or None if either case did not run."""
        ours, theirs = results.extra(self.ours, self.key), results.extra(self.theirs, self.key)
        return ours / theirs if ours is not None and theirs else None


@attrs.frozen
class ExtraValue(ExtraRatio):
    """An additional measurement of one case, in its own unit."""

    def value(self, results: Results, by: TimeSource | None = None) -> float | None:
        """Return the median, or None if the case did not run."""
        return results.extra(self.ours, self.key)


def costs(results: Results) -> dict[str, dict[str, float | None]]:
    """Return server CPU, client CPU and wall microseconds per command for each case.

    `vs` is the rate per server CPU second relative to beanstalkd's in the same round.
    """
    found: dict[str, dict[str, float | None]] = {}
    for name in results.samples:
        clients = results.extra(name, "clients")
        if clients is not None:
            server, wall = results.rate(name, "cpu"), results.rate(name, "wall")
            found[name] = {
                "server": 1e6 / server if server else None,
                "clients": 1e6 * clients,
                "wall": 1e6 / wall if wall else None,
                "vs": results.ratio(name, f"beanstalkd.{name.partition('.')[2]}"),
            }
    return found


def busy_clients(found: Mapping[str, Mapping[str, float | None]]) -> list[str]:
    """Return the multi-client cases in which the clients used more CPU than the server."""
    return [
        name
        for name, cost in found.items()
        if name.endswith((".clients", ".concurrent", ".logged16")) and (cost["clients"] or 0) > (cost["server"] or 0)
    ]


def cost_lines(found: Mapping[str, Mapping[str, float | None]]) -> list[str]:
    """Format the result of `costs` as a table."""
    head = f"{'us per command':<24}{'server':>10}{'clients':>10}{'wall':>10}{'/ beanstalkd':>14}"
    lines = ["", head, "-" * len(head)]
    for name, cost in sorted(found.items(), key=lambda item: item[0].partition(".")[::-1]):
        numbers = "".join(f"{_short(cost[key]):>10}" for key in ("server", "clients", "wall"))
        lines.append(f"{name:<24}{numbers}{_short(cost['vs']):>14}")
    lines += [f"{name}: the clients were the bottleneck, not the server" for name in busy_clients(found)]
    return lines if found else []


def _short(value: float | None) -> str:
    return "-" if value is None else f"{value:.3g}"
