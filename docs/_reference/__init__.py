"""Sphinx extension that generates the API reference and links the manual's text to it."""

from typing import Any

from sphinx.application import Sphinx

from . import _docstrings, _links, _pages


def setup(app: Sphinx) -> dict[str, Any]:
    for part in _pages, _docstrings, _links:
        part.setup(app)
    return {"parallel_read_safe": True, "parallel_write_safe": True}
