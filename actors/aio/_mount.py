"""Find the route that an ASGI request names below its mount point.

By the specification, `path` begins with `root_path`, which ends at the mount point. Hosts also send:

- Only the end of `root_path`, if a proxy strips the rest, with `FastAPI(root_path=)` or `hypercorn --root-path`.
- None of it, from Litestar and from Starlette before 0.33. Litestar also appends a slash to every path.
- A `root_path` that is percent-encoded or has extra slashes, because they pass a setting on as it was written.
"""

from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import quote, quote_from_bytes, unquote


def route_of(scope: Mapping[str, Any], has_route: Callable[[str], bool]) -> str:
    """Return the request's path below the mount point.

    The longest prefix that leaves a route is removed. So `/jobs/retry` is found below a mount point named `/jobs`.
    Extra slashes are ignored only if they come from the host, or they would get past a proxy's rule for an exact path.
    """
    path: str = scope["path"]
    root_path: str = scope.get("root_path") or ""
    if "//" in path and "//" not in f"{root_path}/":
        return path
    root = [unquote(segment) for segment in _segments(root_path)]
    segments = _segments(path)
    decoded = [unquote(segment) for segment in segments[: len(root)]]
    for length in range(len(root), -1, -1):
        if decoded[:length] == root[len(root) - length :]:
            route = "/" + "/".join(segments[length:])
            if route != "/" and path.endswith("/") and (has_route(f"{route}/") or not _is_rewritten(scope)):
                route += "/"
            if has_route(route):
                return route
    return path


def index_location(scope: Mapping[str, Any]) -> str | None:
    """Return where to redirect a request for the mount point that lacks the slash which relative links need.

    The URL is relative, because only the client knows the prefix that a proxy has stripped.
    """
    name = (_raw_path(scope) or quote(scope["path"]).encode()).rpartition(b"/")[2]
    if not name:
        return None
    query = quote_from_bytes(scope.get("query_string", b""), safe="%&=+")
    return f"./{quote_from_bytes(name, safe='%')}/" + (query and f"?{query}")


def _raw_path(scope: Mapping[str, Any]) -> bytes:
    raw_path: bytes = scope.get("raw_path") or b""
    return raw_path.partition(b"?")[0]  # Some test clients include the query.


def _is_rewritten(scope: Mapping[str, Any]) -> bool:
    path: str = scope["path"]
    return unquote(_raw_path(scope)) not in (path, unquote(path))


def _segments(path: str) -> list[str]:
    return [segment for segment in path.split("/") if segment]
