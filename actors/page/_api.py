"""The dashboard's JSON API: `/tree.json`, `/actor.json` and the admin actions."""

from __future__ import annotations

from typing import TYPE_CHECKING, final
from urllib.parse import parse_qs

import msgspec
import trio

from transport import HttpAnswer

from ._admin import ActionRejected, AdminRequest, apply_action
from ._listing import BadQuery, TreeQuery, select
from ._rows import detail_of

if TYPE_CHECKING:
    from actors._core._system import System
    from transport import HttpRequest

    from ._admin import AdminAction
    from ._tree_index import TreeIndex

FORMAT = 1

_read_target = msgspec.json.Decoder(AdminRequest).decode


@final
class JsonApi:
    """HTTP handlers for one actor system."""

    def __init__(self, system: System, index: TreeIndex) -> None:
        self._system = system
        self._index = index

    async def tree(self, request: HttpRequest) -> HttpAnswer:
        """`GET /tree.json?under=/path&sort=path&limit=1000&filter=text`"""
        tree = await self._index.refresh()
        try:
            rows, omitted = await select(tree, TreeQuery.parse(request.query))
        except BadQuery as exc:
            return _text(400, str(exc))
        return _json(
            {
                "format": FORMAT,
                "system": self._system.name,
                "uptime": round(trio.current_time() - self._system.opened_at, 3),
                "total": len(tree),
                "omitted": omitted,
                "actors": rows,
            }
        )

    async def actor(self, request: HttpRequest) -> HttpAnswer:
        """`GET /actor.json?path=/a/b`"""
        path = parse_qs(request.query).get("path", [""])[0]
        cell = self._system.root.find(path)
        if cell is None:
            return _text(404 if path else 400, f"No such actor: {path}" if path else "Missing parameter: path")
        return _json({"format": FORMAT, **msgspec.to_builtins(detail_of(cell))})

    async def stop(self, request: HttpRequest) -> HttpAnswer:
        """`POST /actor/stop` with `{"path": "/a/b"}`"""
        return self._apply("stop", request)

    async def restart(self, request: HttpRequest) -> HttpAnswer:
        """`POST /actor/restart` with the same body as `stop`."""
        return self._apply("restart", request)

    def _apply(self, action: AdminAction, request: HttpRequest) -> HttpAnswer:
        try:
            target = _read_target(request.body)
            apply_action(self._system, action, target.path)
        except msgspec.MsgspecError as exc:
            return _text(400, f'Invalid body, expected {{"path": "/a/b"}}: {exc}')
        except ActionRejected as exc:
            return _text(exc.status, str(exc))
        return _json({"status": "ordered", "order": action, "path": target.path})


def _json(value: object) -> HttpAnswer:
    return HttpAnswer(200, "application/json", msgspec.json.encode(value))


def _text(status: int, line: str) -> HttpAnswer:
    return HttpAnswer(status, "text/plain; charset=utf-8", line.encode() + b"\n")
