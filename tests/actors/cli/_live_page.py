"""A fake dashboard server that serves rows supplied by a test."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

SORTS = ("path", "queued", "handled", "age", "restarts", "rate")


def actor(path: str, **facts: object) -> dict[str, Any]:
    """Build an actor row with the given fields overridden."""
    row = {
        "path": path,
        "level": path.count("/"),
        "body": "Worker",
        "state": "idle",
        "restarts": 0,
        "queued": 0,
        "capacity": 1000,
        "handled": 0,
        "message": None,
        "age": None,
        "error": None,
        "waiting_for": [],
    }
    assert not facts.keys() - row.keys()
    return {**row, **facts}


class FakeDashboard:
    """The fake's response data and request log."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.actors: list[dict[str, Any]] = []
        self.queries: list[dict[str, str]] = []
        self.raw: tuple[int, bytes] | None = None
        """A fixed (status, body) response to every request."""
        self.more: dict[str, list[str]] = {"stack": [], "children": [], "watchers": []}
        """Additional fields of `/actor.json`."""

    def answer(self, target: str) -> tuple[int, bytes]:
        parts = urlsplit(target)
        query = dict(parse_qsl(parts.query))
        self.queries.append(query)
        if self.raw is not None:
            return self.raw
        if parts.path == "/actor.json":
            for row in self.actors:
                if row["path"] == query["path"]:
                    return 200, json.dumps({"format": 1, **row, **self.more}).encode()
            return 404, f"there is no actor {query['path']}\n".encode()
        if parts.path != "/tree.json":
            return 404, b"there is nothing here\n"
        if query.get("sort", "path") not in SORTS:
            return 400, f"sort is one of {', '.join(SORTS)}\n".encode()
        return 200, json.dumps(self._tree(query)).encode()

    def _tree(self, query: dict[str, str]) -> dict[str, object]:
        under, text = query.get("under", ""), query.get("filter", "")
        rows = [row for row in self.actors if f"{row['path']}/".startswith(f"{under.rstrip('/')}/")]
        rows = [row for row in rows if text in row["path"] or text in row["body"]]
        sort = query.get("sort", "path")
        if sort != "path":
            rows.sort(key=lambda row: -(row.get(sort) or 0))
        shown = rows[: int(query.get("limit", "1000"))]
        counts = {"total": len(self.actors), "omitted": len(rows) - len(shown)}
        return {"format": 1, "system": "shop", "uptime": 12.3, **counts, "actors": shown}


@contextmanager
def fake_dashboard() -> Iterator[FakeDashboard]:
    """Serve the fake on a free port for the duration of the block."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            status, body = page.answer(self.path)
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        page = FakeDashboard(f"http://127.0.0.1:{server.server_port}")
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield page
        finally:
            server.shutdown()
            thread.join()
