"""Load the dashboard's front end from package data."""

from __future__ import annotations

from importlib.resources import files
from typing import Final

from transport import HttpFile

CONTENT_TYPES: Final = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}


def page_files() -> dict[str, HttpFile]:
    """Read the static files (tens of kilobytes, blocking) and return them by URL path."""
    found: dict[str, HttpFile] = {}
    for file in files("actors.page").joinpath("files").iterdir():
        stem, dot, ending = file.name.rpartition(".")
        content_type = CONTENT_TYPES.get(dot + ending)
        if content_type is not None and stem:
            path = "/" if file.name == "index.html" else f"/{file.name}"
            found[path] = HttpFile(content_type, file.read_bytes())
    return found
