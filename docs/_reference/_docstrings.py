"""Adapt the docstrings and signatures that autodoc reads."""

import re
from typing import get_origin

from sphinx.application import Sphinx
from sphinx.ext.napoleon import Config
from sphinx.ext.napoleon.docstring import GoogleDocstring

from tools.internal_names import INTERNAL_CONSTRUCTORS

PLURAL = re.compile(r"(`[^`\n]+`)(\w?)")
FUNCTION = re.compile(r"<(?:built-in )?(?:function|class|method) '?(?:[\w.]+\.)?(\w+)'?[^>]*>")
UNNAMED = re.compile(r"(?<== )NOTHING\b|<function [\w.]*<lambda>[^>]*>")
# With `napoleon_use_param`, the text of "a, b: ..." would be repeated for each argument.
SECTIONS = Config(napoleon_use_ivar=True, napoleon_use_param=False)


def setup(app: Sphinx) -> None:
    app.connect("autodoc-process-docstring", _read_docstring)
    app.connect("autodoc-process-signature", _read_signature)
    app.connect("autodoc-skip-member", _skip)


def _read_docstring(app: Sphinx, what: str, name: str, obj: object, options: object, lines: list[str]) -> None:
    """Convert Google-style sections to reStructuredText, and escape plurals such as "`Ref`s"."""
    if what == "data" and get_origin(obj) is not None:
        lines.clear()  # An alias such as `Ref[Never]` has only the docstring of a class in `typing`.
    if what in ("class", "exception", "function", "method"):
        lines[:] = GoogleDocstring(lines, SECTIONS, app, what, name, obj, options).lines()
    lines[:] = [PLURAL.sub(lambda match: "\\ ".join(filter(None, match.groups())), line) for line in lines]


def _read_signature(
    app: Sphinx, what: str, name: str, obj: object, options: object, arguments: str | None, returns: str | None
) -> tuple[str | None, str | None]:
    """Hide internal constructors, and replace defaults that Sphinx cannot parse, such as `<function current_time>`."""
    if name in INTERNAL_CONSTRUCTORS:
        return "", None
    return (None if arguments is None else FUNCTION.sub(r"\1", UNNAMED.sub("...", arguments))), returns


def _skip(app: Sphinx, what: str, name: str, obj: object, skip: bool, options: object) -> bool | None:
    """Skip names with a trailing underscore, which are internal to the framework."""
    return True if name.endswith("_") and not name.startswith("__") else None
