"""The files of the page, which are part of the package."""

from __future__ import annotations

from importlib.resources import files
from typing import Final

from transport import HttpFile

TYPES: Final = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}


def page_files() -> dict[str, HttpFile]:
    """The files by the paths under which they are served. Reads them from disk: some tens of kilobytes."""
    found: dict[str, HttpFile] = {}
    for file in files("actors.page").joinpath("files").iterdir():
        stem, dot, ending = file.name.rpartition(".")
        content_type = TYPES.get(dot + ending)
        if content_type is not None and stem:
            path = "/" if file.name == "index.html" else f"/{file.name}"
            found[path] = HttpFile(content_type, file.read_bytes())
    return found
