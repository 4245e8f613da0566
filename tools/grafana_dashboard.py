"""The Grafana dashboard: what its panels ask, and the JSON that Grafana imports. `python -m tools.metrics_docs` writes
it."""

from __future__ import annotations

from typing import Any, Final

import attrs

WIDTH: Final = 24
HEIGHT: Final = 8
SOURCE: Final = {"type": "prometheus", "uid": "${datasource}"}


@attrs.frozen
class Panel:
    """Graphs of some queries, each with the name of its lines. `@` stands for the chosen processes."""

    title: str
    unit: str
    description: str
    queries: tuple[tuple[str, str], ...]
    kind: str = "timeseries"
    width: int = 8


def panel(title: str, unit: str, description: str, *queries: tuple[str, str], **options: Any) -> Panel:
    return Panel(title, unit, description, queries, **options)


def rate(metric: str, by: str, where: str = "") -> str:
    """What is added a second, summed up by labels."""
    return f"sum by ({by}) (rate({metric}{{{where}@}}[$__rate_interval]))"


ROWS: Final[dict[str, tuple[Panel, ...]]] = {
    "Runtime": (
        panel(
            "Ready", "bool_yes_no", "Whether each process may be sent work: no task has failed, nothing is ending.",
            ("tenure_runtime_ready{@}", "{{instance}}"), kind="stat",
        ),
        panel(
            "Tasks", "short", "Tasks that have not ended, by what they are.",
            ("sum by (kind) (tenure_runtime_tasks{@})", "{{kind}}"),
        ),
        panel(
            "Tasks that ended badly", "ops", "Tasks that failed, panicked or had to be aborted.",
            (rate("tenure_runtime_tasks_ended_total", "outcome", 'outcome=~"failed|panicked|aborted",'), "{{outcome}}"),
        ),
        panel(
            "Blocking calls", "short", "Calls in the threads of each lane, and those that wait for one.",
            ("sum by (lane) (tenure_blocking_running{@})", "{{lane}} running"),
            ("sum by (lane) (tenure_blocking_queued{@})", "{{lane}} waiting"),
        ),
        panel(
            "Wait for a thread, 99th percentile", "s", "How long blocking calls waited for their turn.",
            (
                "histogram_quantile(0.99, sum by (lane, le)"
                " (rate(tenure_blocking_queue_seconds_bucket{@}[$__rate_interval])))",
                "{{lane}}",
            ),
        ),
        panel(
            "Budget in use", "percentunit", "What is held of the memory that the process may use.",
            ('tenure_budget_held{unit="bytes",@} / tenure_budget_limit{unit="bytes",@}', "{{instance}}"),
        ),
    ),
    "Actors": (
        panel(
            "Actors", "short", "Actors that have not ended, by class.",
            ("sum by (actor) (tenure_actors_alive{@})", "{{actor}}"),
        ),
        panel(
            "Messages handled", "mps", "Messages that handlers have dealt with, by class.",
            (rate("tenure_actors_messages_total", "actor", 'event="handled",'), "{{actor}}"),
        ),
        panel(
            "Messages queued", "short", "Messages in mailboxes. What only grows has too few actors, or slow ones.",
            ("sum by (actor) (tenure_actors_queued_messages{@})", "{{actor}}"),
        ),
        panel(
            "Crashes and restarts", "ops", "Exceptions that left a handler or a hook, and lives that followed.",
            (rate("tenure_actors_crashes_total", "actor"), "{{actor}} crashes"),
            (rate("tenure_actors_restarts_total", "actor"), "{{actor}} restarts"),
        ),
        panel(
            "Dead letters", "mps", "Messages that nobody has handled, by the reason.",
            (rate("tenure_actors_dead_letters_total", "reason"), "{{reason}}"),
        ),
        panel(
            "Busy actors", "short", "Actors with a message in hand, and answers that actors wait for.",
            ("sum by (actor) (tenure_actors_busy{@})", "{{actor}} busy"),
            ("sum by (actor) (tenure_actors_waiting_asks{@})", "{{actor}} asking"),
        ),
    ),
    "Channels": (
        panel(
            "Messages", "mps", "What became of messages, over all channels.",
            (rate("tenure_channels_messages_total", "event"), "{{event}}"),
        ),
        panel(
            "Backlog", "short", "Messages that are not done, as consumers see it.",
            ('sum by (channel) (tenure_channels_backlog{view="client",@})', "{{channel}}"),
        ),
        panel(
            "Age of the first message", "s", "For how long the oldest message of each channel has been there.",
            ("max by (channel) (tenure_channels_oldest_seconds{@})", "{{channel}}"),
        ),
    ),
    "Tubes": (
        panel(
            "Jobs", "short", "Jobs that are there, by state, over all tubes.",
            ("sum by (state) (tenure_tubes_jobs{@})", "{{state}}"),
        ),
        panel(
            "Ready jobs", "short", "Jobs that wait for a worker, by tube.",
            ('sum by (tube) (tenure_tubes_jobs{state="ready",@})', "{{tube}}"),
        ),
        panel(
            "Commands", "reqps", "What clients ask of the server.",
            (rate("tenure_tubes_commands_total", "command"), "{{command}}"),
        ),
        panel(
            "Clients", "short", "Open connections, and what their clients do.",
            ("sum by (server) (tenure_tubes_connections{@})", "{{server}} connections"),
            ("sum by (role) (tenure_tubes_clients{@})", "{{role}}"),
        ),
        panel(
            "Reservations that ran out", "ops", "Jobs that a worker has held for longer than it said.",
            (rate("tenure_tubes_expired_reservations_total", "server"), "{{server}}"),
        ),
        panel(
            "Records in the log", "recps", "Changes that were written to disk, and those that made room there.",
            (rate("tenure_tubes_log_records_total", "server"), "{{server}}"),
            (rate("tenure_tubes_log_moved_records_total", "server"), "{{server}} moved"),
        ),
    ),
    "Leases": (
        panel(
            "Leases", "short", "Leases that are kept alive.",
            ("sum by (manager) (tenure_leases_kept{@})", "{{manager}}"),
        ),
        panel(
            "Time to the first loss", "s", "How long until a lease is lost if none is renewed. Near 0 is bad.",
            ("min by (manager) (tenure_leases_first_loss_seconds{@})", "{{manager}}"),
        ),
        panel(
            "Renewals", "ops", "Renewals that succeeded and failed, and leases that were lost.",
            (rate("tenure_leases_renewals_total", "manager"), "{{manager}} renewed"),
            (rate("tenure_leases_failed_renewals_total", "manager"), "{{manager}} failed"),
            (rate("tenure_leases_lost_total", "manager"), "{{manager}} lost"),
        ),
    ),
    "Links": (
        panel(
            "Links", "short", "Other nodes that each node is linked with.",
            ("sum by (node) (tenure_links_up{@})", "{{node}}"),
        ),
        panel(
            "Traffic", "Bps", "Bytes on the wire, by node and direction.",
            (rate("tenure_links_bytes_total", "node, direction"), "{{node}} {{direction}}"),
        ),
        panel(
            "Bytes that wait", "bytes", "What could not be sent yet. A peer that does not read makes it grow.",
            ("sum by (node, peer) (tenure_links_queued_bytes{@})", "{{node}} to {{peer}}"),
        ),
        panel(
            "Round trip", "s", "The time to the other node and back.",
            ("max by (node, peer) (tenure_links_round_trip_seconds{@})", "{{node}} to {{peer}}"),
        ),
        panel(
            "Links that were made anew", "ops", "How often links came up, the first time too.",
            (rate("tenure_links_opened_total", "node, peer"), "{{node}} to {{peer}}"),
        ),
        panel(
            "Requests under way", "short", "Requests without an answer, to and from other nodes.",
            ("sum by (node, direction) (tenure_nodes_requests{@})", "{{node}} {{direction}}"),
        ),
    ),
}  # fmt: skip


def dashboard() -> dict[str, Any]:
    """What Grafana imports. The data source is chosen there."""
    return {
        "title": "Tenure",
        "uid": "tenure",
        "description": "Runtime, actors, channels, tubes, leases and links of programs that are built on Tenure.",
        "tags": ["tenure"],
        "schemaVersion": 42,
        "version": 1,
        "editable": True,
        "graphTooltip": 1,
        "refresh": "30s",
        "time": {"from": "now-1h", "to": "now"},
        "timezone": "browser",
        "annotations": {"list": []},
        "links": [],
        "templating": {"list": [_source(), _instance()]},
        "panels": _panels(),
    }


def _source() -> dict[str, Any]:
    return {
        "name": "datasource",
        "label": "Data source",
        "type": "datasource",
        "query": "prometheus",
        "hide": 0,
        "includeAll": False,
        "multi": False,
        "refresh": 1,
        "regex": "",
    }


def _instance() -> dict[str, Any]:
    query = 'label_values({__name__=~"tenure_.+"}, instance)'
    return {
        "name": "instance",
        "label": "Process",
        "type": "query",
        "datasource": SOURCE,
        "query": {"qryType": 1, "query": query, "refId": "instances"},
        "current": {"text": ["All"], "value": ["$__all"]},
        "hide": 0,
        "includeAll": True,
        "multi": True,
        "refresh": 2,
        "regex": "",
        "sort": 1,
    }


def _panels() -> list[dict[str, Any]]:
    made: list[dict[str, Any]] = []
    y = 0
    for title, panels in ROWS.items():
        made.append(
            {
                "id": len(made) + 1,
                "type": "row",
                "title": title,
                "collapsed": False,
                "gridPos": {"h": 1, "w": WIDTH, "x": 0, "y": y},
                "panels": [],
            }
        )
        y += 1
        x = 0
        for each in panels:
            if x + each.width > WIDTH:
                x, y = 0, y + HEIGHT
            made.append(_panel(each, len(made) + 1, {"h": HEIGHT, "w": each.width, "x": x, "y": y}))
            x += each.width
        y += HEIGHT
    return made


def _panel(panel: Panel, number: int, place: dict[str, int]) -> dict[str, Any]:
    return {
        "id": number,
        "type": panel.kind,
        "title": panel.title,
        "description": panel.description,
        "datasource": SOURCE,
        "gridPos": place,
        "fieldConfig": {"defaults": {"unit": panel.unit, "min": 0}, "overrides": []},
        "options": {},
        "targets": [
            {
                "refId": chr(ord("A") + index),
                "datasource": SOURCE,
                "editorMode": "code",
                "expr": expression.replace("@", 'instance=~"$instance"'),
                "legendFormat": legend,
                "range": True,
            }
            for index, (expression, legend) in enumerate(panel.queries)
        ],
    }
