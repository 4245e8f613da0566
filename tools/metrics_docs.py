"""Generate the table of metrics, their CSV catalog and the Grafana dashboard: `python -m tools.metrics_docs`."""

import csv
import io
import json
import re
import sys
from typing import Final

from actors._jobs.monitor import METRICS as JOBS
from actors._model.telemetry._metrics import METRICS as ACTORS
from actors._queue_metrics import METRICS as CHANNELS
from actors.entities._metrics import METRICS as ENTITIES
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
BEGIN: Final = "<!-- The table is written by `make docs`. -->\n"
END: Final = "<!-- End of the table. -->\n"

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


def table() -> str:
    """Render a Markdown table of the name prefixes of each collector's metrics."""
    lines = ["| Source | Names |", "|---|---|"]
    for collector, metrics in METRICS_BY_COLLECTOR.items():
        prefixes = dict.fromkeys(re.sub(r"(tenure_[a-z]+_).*", r"\1*", metric.name) for metric in metrics)
        lines.append(f"| `{collector}` | `{'`, `'.join(prefixes)}` |")
    return "\n".join(lines) + "\n"


def page(text: str) -> str:
    """Replace the generated table in the page's `text`."""
    before, rest = text.split(BEGIN)
    _, after = rest.split(END)
    return f"{before}{BEGIN}\n{table()}\n{END}{after}"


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
