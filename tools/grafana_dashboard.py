"""Definition of the Grafana dashboard. `python -m tools.metrics_docs` writes its JSON."""

from typing import Any, Final

import attrs

WIDTH: Final = 24
HEIGHT: Final = 8
SOURCE: Final = {"type": "prometheus", "uid": "${datasource}"}


@attrs.frozen
class Panel:
    """A panel of (PromQL, legend) pairs. In a query, `@` expands to the instance filter."""

    title: str
    unit: str
    description: str
    queries: tuple[tuple[str, str], ...]
    kind: str = "timeseries"
    width: int = 8


def panel(title: str, unit: str, description: str, *queries: tuple[str, str], **options: Any) -> Panel:
    return Panel(title, unit, description, queries, **options)


def rate(metric: str, by: str, where: str = "") -> str:
    """Return PromQL for a counter's per-second rate, summed by the labels in `by`."""
    return f"sum by ({by}) (rate({metric}{{{where}@}}[$__rate_interval]))"


ROWS: Final[dict[str, tuple[Panel, ...]]] = {
    "Runtime": (
        panel(
            "Ready", "bool_yes_no", "Whether each process has no failed task and is not shutting down.",
            ("tenure_runtime_ready{@}", "{{instance}}"), kind="stat",
        ),
        panel(
            "Tasks", "short", "Running tasks, by kind.",
            ("sum by (kind) (tenure_runtime_tasks{@})", "{{kind}}"),
        ),
        panel(
            "Task failures", "ops", "Tasks that failed, panicked or were aborted.",
            (rate("tenure_runtime_tasks_ended_total", "outcome", 'outcome=~"failed|panicked|aborted",'), "{{outcome}}"),
        ),
        panel(
            "Blocking calls", "short", "Running and queued calls in each thread pool (lane).",
            ("sum by (lane) (tenure_blocking_running{@})", "{{lane}} running"),
            ("sum by (lane) (tenure_blocking_queued{@})", "{{lane}} waiting"),
        ),
        panel(
            "Thread pool queue time (p99)", "s", "Time that blocking calls waited for a thread.",
            (
                "histogram_quantile(0.99, sum by (lane, le)"
                " (rate(tenure_blocking_queue_seconds_bucket{@}[$__rate_interval])))",
                "{{lane}}",
            ),
        ),
        panel(
            "Memory budget utilization", "percentunit", "Fraction of the process's byte budget in use.",
            ('tenure_budget_held{unit="bytes",@} / tenure_budget_limit{unit="bytes",@}', "{{instance}}"),
        ),
    ),
    "Actors": (
        panel(
            "Actors", "short", "Live actors, by class.",
            ("sum by (actor) (tenure_actors_alive{@})", "{{actor}}"),
        ),
        panel(
            "Message throughput", "mps", "Messages processed, by actor class.",
            (rate("tenure_actors_messages_total", "actor", 'event="handled",'), "{{actor}}"),
        ),
        panel(
            "Mailbox depth", "short", "Queued messages. Steady growth means that the actors cannot keep up.",
            ("sum by (actor) (tenure_actors_queued_messages{@})", "{{actor}}"),
        ),
        panel(
            "Crashes and restarts", "ops", "Unhandled exceptions and restarts, by actor class.",
            (rate("tenure_actors_crashes_total", "actor"), "{{actor}} crashes"),
            (rate("tenure_actors_restarts_total", "actor"), "{{actor}} restarts"),
        ),
        panel(
            "Dead letters", "mps", "Unprocessed messages, by reason.",
            (rate("tenure_actors_dead_letters_total", "reason"), "{{reason}}"),
        ),
        panel(
            "Busy actors", "short", "Actors that are processing a message, and their pending asks.",
            ("sum by (actor) (tenure_actors_busy{@})", "{{actor}} busy"),
            ("sum by (actor) (tenure_actors_waiting_asks{@})", "{{actor}} asking"),
        ),
        panel(
            "Paused workers", "short", "Processes in which pause_on has paused a worker.",
            ("sum by (worker) (tenure_actors_paused_workers{@})", "{{worker}}"),
        ),
    ),
    "Jobs": (
        panel(
            "Unfinished and failed jobs", "short", "Jobs in the store, by state.",
            (
                'sum by (state) (max by (app, name, state) (tenure_jobs_stored{state!~"succeeded|cancelled",@}))',
                "{{state}}",
            ),
        ),
        panel(
            "Longest wait", "s", "Time for which the oldest waiting job has been due.",
            ("max by (name) (tenure_jobs_wait_seconds{@})", "{{name}}"),
        ),
        panel(
            "Job duration (p99)", "s", "Duration of the attempts in the processes that are scraped.",
            (
                "histogram_quantile(0.99, sum by (name, le)"
                " (rate(tenure_jobs_duration_seconds_bucket{@}[$__rate_interval])))",
                "{{name}}",
            ),
        ),
    ),
    "Entities": (
        panel(
            "Turns", "ops", "Turns, by entity type and outcome.",
            (rate("tenure_entities_turns_total", "entity, outcome"), "{{entity}} {{outcome}}"),
        ),
        panel(
            "Active entities", "short", "Entities in memory, by type.",
            ("sum by (entity) (tenure_entities_active{@})", "{{entity}}"),
        ),
        panel(
            "Activations", "ops", "Entities loaded from the store. If most turns need one, raise max_active.",
            (rate("tenure_entities_activations_total", "entity"), "{{entity}}"),
        ),
        panel(
            "Commit latency", "s", "The mean duration of a group commit.",
            (
                f"{rate('tenure_entities_commit_seconds_total', 'store')}"
                f" / {rate('tenure_entities_commits_total', 'store')}",
                "{{store}}",
            ),
        ),
        panel(
            "Entity requests in flight", "short", "Requests that each process has accepted and not yet answered.",
            ("sum by (instance) (tenure_entities_requests{@})", "{{instance}}"),
        ),
        panel(
            "Entity errors", "ops", "Timeouts, rejected requests, store errors and fenced commits.",
            (rate("tenure_entities_timeouts_total", "store"), "{{store}} timeouts"),
            (rate("tenure_entities_rejected_requests_total", "store"), "{{store}} rejected"),
            (rate("tenure_entities_store_errors_total", "store"), "{{store}} store errors"),
            (rate("tenure_entities_fenced_total", "store"), "{{store}} fenced"),
        ),
        panel(
            "Partitions", "short", "The partitions that each process serves.",
            ("sum by (instance, entity) (tenure_entities_owned_partitions{@})", "{{entity}} on {{instance}}"), width=12,
        ),
        panel(
            "Reminders and outbox", "short", "Due messages and dead letters in each store.",
            ("max by (store) (tenure_entities_due_messages{@})", "{{store}} due"),
            ("max by (store) (tenure_entities_dead_letters{@})", "{{store}} dead letters"), width=12,
        ),
    ),
    "Channels": (
        panel(
            "Messages", "mps", "Message events across all channels.",
            (rate("tenure_channels_messages_total", "event"), "{{event}}"),
        ),
        panel(
            "Backlog", "short", "Unacknowledged messages, as reported by consumers.",
            ('sum by (channel) (tenure_channels_backlog{view="client",@})', "{{channel}}"),
        ),
        panel(
            "Oldest message age", "s", "Age of the oldest unacknowledged message in each channel.",
            ("max by (channel) (tenure_channels_oldest_seconds{@})", "{{channel}}"),
        ),
    ),
    "Tubes": (
        panel(
            "Jobs", "short", "Jobs in all tubes, by state.",
            ("sum by (state) (tenure_tubes_jobs{@})", "{{state}}"),
        ),
        panel(
            "Ready jobs", "short", "Jobs that wait for a worker, by tube.",
            ('sum by (tube) (tenure_tubes_jobs{state="ready",@})', "{{tube}}"),
        ),
        panel(
            "Commands", "reqps", "Client commands, by type.",
            (rate("tenure_tubes_commands_total", "command"), "{{command}}"),
        ),
        panel(
            "Clients", "short", "Open connections, and clients by role.",
            ("sum by (server) (tenure_tubes_connections{@})", "{{server}} connections"),
            ("sum by (role) (tenure_tubes_clients{@})", "{{role}}"),
        ),
        panel(
            "Expired reservations", "ops", "Reserved jobs that exceeded their time to run.",
            (rate("tenure_tubes_expired_reservations_total", "server"), "{{server}}"),
        ),
        panel(
            "Write-ahead log records", "recps", "Records written, and records moved by compaction.",
            (rate("tenure_tubes_log_records_total", "server"), "{{server}}"),
            (rate("tenure_tubes_log_moved_records_total", "server"), "{{server}} moved"),
        ),
    ),
    "Leases": (
        panel(
            "Leases", "short", "Leases being renewed.",
            ("sum by (manager) (tenure_leases_kept{@})", "{{manager}}"),
        ),
        panel(
            "Time to lease loss", "s", "Time until the first lease is lost if renewals stop. Alert near 0.",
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
            "Links", "short", "Connected peers per node.",
            ("sum by (node) (tenure_links_up{@})", "{{node}}"),
        ),
        panel(
            "Traffic", "Bps", "Bytes on the wire, by node and direction.",
            (rate("tenure_links_bytes_total", "node, direction"), "{{node}} {{direction}}"),
        ),
        panel(
            "Send queue", "bytes", "Bytes waiting to be sent. Growth indicates a slow peer.",
            ("sum by (node, peer) (tenure_links_queued_bytes{@})", "{{node}} to {{peer}}"),
        ),
        panel(
            "Round-trip time", "s", "Latency to each peer and back.",
            ("max by (node, peer) (tenure_links_round_trip_seconds{@})", "{{node}} to {{peer}}"),
        ),
        panel(
            "Connection rate", "ops", "Links established, including reconnections.",
            (rate("tenure_links_opened_total", "node, peer"), "{{node}} to {{peer}}"),
        ),
        panel(
            "Requests in flight", "short", "Inbound and outbound requests awaiting a reply.",
            ("sum by (node, direction) (tenure_nodes_requests{@})", "{{node}} {{direction}}"),
        ),
    ),
}  # fmt: skip


def dashboard() -> dict[str, Any]:
    """Return the dashboard's JSON model. The user selects the data source in Grafana."""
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
    result: list[dict[str, Any]] = []
    y = 0
    for title, panels in ROWS.items():
        result.append(
            {
                "id": len(result) + 1,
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
            result.append(_panel(each, len(result) + 1, {"h": HEIGHT, "w": each.width, "x": x, "y": y}))
            x += each.width
        y += HEIGHT
    return result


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
