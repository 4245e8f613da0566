"""Generate the metric lists, their CSV catalog and the Grafana dashboard in docs/: `python -m tools.metrics_docs`."""

from __future__ import annotations

import csv
import io
import json
import sys
from typing import Final

from actors._telemetry._metrics import METRICS as ACTORS
from actors.app._monitor import METRICS as JOBS
from actors.entities._metrics import METRICS as ENTITIES
from actors.mq._stats._metrics import METRICS as CHANNELS
from actors.node._metrics import METRICS as NODES
from actors.tubes._metrics import METRICS as TUBES
from leases._keepalive._metrics import METRICS as LEASES
from lifecycle._diagnostics._metrics import METRICS as RUNTIME
from lifecycle._metrics._metric import Metric
from tools.conformance import ROOT
from tools.grafana_dashboard import dashboard

PAGE: Final = ROOT / "docs/operations/metrics.md"
DASHBOARD: Final = ROOT / "docs" / "grafana" / "tenure.json"
CATALOG: Final = ROOT / "docs" / "prometheus" / "metrics.csv"
BEGIN: Final = "<!-- The tables are written by `make docs`. -->\n"
END: Final = "<!-- End of the tables. -->\n"

METRICS_BY_COLLECTOR: Final[dict[str, tuple[Metric, ...]]] = {
    "RuntimeMetrics": tuple(RUNTIME.values()),
    "ActorMetrics": ACTORS,
    "App": JOBS,
    "EntityMetrics": ENTITIES,
    "ChannelMetrics": CHANNELS,
    "TubeMetrics": TUBES,
    "LeaseMetrics": LEASES,
    "NodeMetrics": NODES,
}


def tables() -> str:
    """Render a Markdown table of an app's metrics, and the names of each other collector's metrics."""
    lines: list[str] = []
    for collector, metrics in METRICS_BY_COLLECTOR.items():
        lines += [f"### `{collector}`", ""]
        if metrics is JOBS:
            lines += ["| Metric | Labels | Description |", "|---|---|---|", *map(_row, metrics)]
        else:
            lines.append(",\n".join(f"`{metric.shown}`" for metric in metrics))
        lines.append("")
    return "\n".join(lines)


def _row(metric: Metric) -> str:
    labels = ", ".join(
        f"`{label}`: {' '.join(values)}" if 0 < len(values) <= 8 else f"`{label}`"
        for label, values in metric.labels.items()
    )
    kind = " A histogram." if metric.kind == "histogram" else ""
    return f"| `{metric.shown}` | {labels} | {metric.text}{kind} |"


def page(text: str) -> str:
    """Replace the generated tables in the page's `text`."""
    before, rest = text.split(BEGIN)
    _, after = rest.split(END)
    return f"{before}{BEGIN}\n{tables()}\n{END}{after}"


def catalog_text() -> str:
    """Render every metric as a row of CSV."""
    output = io.StringIO()
    writer = csv.writer(output, lineterminator="\n")
    writer.writerow(["metric", "description", "type", "labels", "collector"])
    for collector, metrics in METRICS_BY_COLLECTOR.items():
        for metric in metrics:
            labels = (f"{label}: {' '.join(values)}" if values else label for label, values in metric.labels.items())
            writer.writerow([metric.shown, metric.text, metric.kind, "; ".join(labels), collector])
    return output.getvalue()


def dashboard_text() -> str:
    """Serialize the Grafana dashboard."""
    return json.dumps(dashboard(), indent=2) + "\n"


def main() -> int:
    PAGE.write_text(page(PAGE.read_text(encoding="utf-8")), encoding="utf-8")
    DASHBOARD.parent.mkdir(exist_ok=True)
    DASHBOARD.write_text(dashboard_text(), encoding="utf-8")
    CATALOG.write_text(catalog_text(), encoding="utf-8")
    print(f"Wrote {PAGE.relative_to(ROOT)}, {CATALOG.relative_to(ROOT)} and {DASHBOARD.relative_to(ROOT)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
