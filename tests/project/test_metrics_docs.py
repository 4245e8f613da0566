"""The metric tables, alert rules and Grafana dashboard match the exported metrics."""

import json
import re
from typing import Any

import pytest
import yaml
from prometheus_client.metrics_core import METRIC_TYPES

from lifecycle._metrics._metric import Metric
from tools.conformance import ROOT
from tools.metrics_docs import CATALOG, DASHBOARD, METRICS_BY_COLLECTOR, PAGE, catalog_text, dashboard_text, page

pytestmark = pytest.mark.consistency

METRICS = [metric for metrics in METRICS_BY_COLLECTOR.values() for metric in metrics]
SAMPLES = {
    name
    for metric in METRICS
    for name in (
        [f"{metric.name}_{end}" for end in ("bucket", "sum", "count")] if metric.kind == "histogram" else [metric.shown]
    )
}
UNITS = ("seconds", "bytes")
NAME = re.compile(r"\btenure_[a-z_]+\b")
PANELS = [panel for panel in json.loads(DASHBOARD.read_text())["panels"] if panel["type"] != "row"]


def test_the_pages_are_up_to_date() -> None:
    text = PAGE.read_text(encoding="utf-8")
    assert page(text) == text, "run `make docs`"
    assert CATALOG.read_text(encoding="utf-8") == catalog_text(), "run `make docs`"
    assert DASHBOARD.read_text(encoding="utf-8") == dashboard_text(), "run `make docs`"


def test_metric_names_are_unique_and_follow_prometheus_conventions() -> None:
    assert len({metric.name for metric in METRICS}) == len(METRICS)
    assert len(SAMPLES) >= len(METRICS)
    for metric in METRICS:
        assert re.fullmatch(r"tenure(_[a-z]+)+", metric.name)
        assert metric.kind in METRIC_TYPES
        assert not metric.name.endswith(("_total", "_count", "_sum", "_bucket", "_info", "_created"))
        assert not set(metric.name.split("_")) & {"ms", "milliseconds", "kb", "kilobytes", "minutes"}
        if set(metric.name.split("_")) & set(UNITS):
            assert metric.name.endswith(UNITS)
        assert metric.text[0].isupper() or metric.text[0] == "1"
        assert metric.text.endswith(".")
        assert "le" not in metric.labels


def test_label_cardinality_is_bounded() -> None:
    named = Metric("tenure_x", "gauge", "X.", {"actor": (), "component": (), "event": ("a", "b")})
    assert named.series == 201 * 2
    assert max(metric.series for metric in METRICS) <= 201 * 24


# -- the dashboard


def test_dashboard_has_the_fields_required_by_grafana() -> None:
    board = json.loads(DASHBOARD.read_text())
    assert {"title", "uid", "schemaVersion", "version", "panels", "templating", "time", "annotations"} <= board.keys()
    assert "id" not in board  # an id would overwrite an existing dashboard on import
    source, *_ = board["templating"]["list"]
    assert (source["type"], source["query"]) == ("datasource", "prometheus")
    numbers = [panel["id"] for panel in board["panels"]]
    assert len(set(numbers)) == len(numbers)
    rows = [panel["title"] for panel in board["panels"] if panel["type"] == "row"]
    assert rows == ["Runtime", "Actors", "Jobs", "Entities", "Channels", "Tubes", "Leases", "Links"]
    taken: set[tuple[int, int]] = set()
    for panel in board["panels"]:
        at = panel["gridPos"]
        assert at["x"] + at["w"] <= 24
        cells = {(at["x"] + x, at["y"] + y) for x in range(at["w"]) for y in range(at["h"])}
        assert not cells & taken
        taken |= cells


@pytest.mark.parametrize("panel", PANELS, ids=lambda panel: panel["title"])
def test_panel_is_described_and_queries_existing_metrics(panel: dict[str, Any]) -> None:
    assert panel["title"]
    assert panel["description"].endswith(".")
    assert panel["fieldConfig"]["defaults"]["unit"]
    assert panel["datasource"]["uid"] == "${datasource}"
    assert panel["targets"]
    for target in panel["targets"]:
        names = set(NAME.findall(target["expr"]))
        assert names
        assert names <= SAMPLES
        assert target["expr"].count('instance=~"$instance"') == len(NAME.findall(target["expr"]))
        labels = {label for metric in METRICS for label in metric.labels} | {"instance"}
        assert set(re.findall(r"{{(\w+)}}", target["legendFormat"])) <= labels


def test_alerts_query_existing_metrics() -> None:
    (group,) = yaml.safe_load((ROOT / "docs/prometheus/alerts.yml").read_text())["groups"]
    described = set(re.findall(r"^\| `(Job\w+)` \|", PAGE.read_text(), re.MULTILINE))
    assert described == {rule["alert"] for rule in group["rules"] if "by (app" in rule["expr"]}
    assert len({rule["alert"] for rule in group["rules"]}) == len(group["rules"]) >= 8
    for rule in group["rules"]:
        assert rule.keys() <= {"alert", "expr", "for"}
        assert re.fullmatch(r"\d+[smh]", rule.get("for", "0s"))
        names = set(NAME.findall(rule["expr"]))
        assert names
        assert names <= SAMPLES
        labels = {label for metric in METRICS if metric.shown in names for label in metric.labels} | {"job", "instance"}
        used = re.findall(r"by \((.*?)\)", rule["expr"]) + re.findall(r"{(\w+)", rule["expr"])
        assert {label for each in used for label in each.split(", ")} <= labels
