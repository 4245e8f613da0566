"""The marker for text that every client may see, and the limits on the length of text."""

import sys
from typing import Final, final

from lifecycle._util._text import printable

REDACTED: Final = "[redacted]"

MAX_NAME: Final = 200
MAX_TEXT: Final = 1000
MAX_PATH: Final = 2000
"""Maximum characters in a name, in other text such as an error, and in an actor path."""

WHOLE_TEXT: Final = sys.maxsize
"""The limit for a client that has asked to see all of a job or an entity."""


@final
class PublicText(str):
    """Printable text without application data. String operations return a plain `str`, which drops the mark."""

    __slots__ = ()


@final
class WholeText(str):
    """Printable application data that is bounded at its source, so that `Presenter` need not shorten it."""

    __slots__ = ()


def public(text: str) -> PublicText:
    """Mark a constant, or the name of a class or component, as visible without authorization."""
    return PublicText(printable(str(text), MAX_NAME))


def public_path(path: str) -> PublicText:
    """Mark an actor path as visible without authorization."""
    return PublicText(printable_path(path))


def printable_path(path: str) -> str:
    """Escape and shorten a path. A long one keeps its end, which distinguishes siblings."""
    if len(path) <= MAX_PATH and path.isprintable():
        return path
    return _without_middle(printable(_without_middle(path), sys.maxsize))


def _without_middle(path: str) -> str:
    return path if len(path) <= MAX_PATH else f"{path[: MAX_PATH // 2 - 3]}...{path[-MAX_PATH // 2 :]}"
