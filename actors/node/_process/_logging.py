"""Make a child process log to standard error as its parent's root logger does.

Filters and record factories cannot be copied, so the records of a child can lack fields that the parent's format has.
"""

import logging
import re
import time
from collections.abc import Callable
from string import Template
from typing import Any, Final, TypedDict, final

MISSING: Final = "-"
"""What is shown for a field that a record lacks, or whose value does not fit its format."""

_STYLES: Final[dict[str, tuple[str, Callable[[str, dict[str, Any]], str]]]] = {
    "%": (r"%%|%\([^)]*\)[#0+ -]*\d*(?:\.\d*)?[hlL]?[a-zA-Z]", str.__mod__),
    "{": (r"\{\{|\}\}|\{(?:[^{}]|\{[^{}]*\})*\}", str.format_map),
    "$": (r"\$\$|\$\w+|\$\{\w+\}", lambda field, values: Template(field).substitute(values)),
}
"""For each style of `logging.Formatter`, the pattern of a field or an escape, and the function that formats it."""


class LogFormat(TypedDict):
    """The settings of a `logging.Formatter`."""

    text: str
    style: str
    datefmt: str | None
    defaults: dict[str, object]
    is_utc: bool


class LogSetup(TypedDict):
    """The parent's configuration of logging, in the types of JSON."""

    level: int
    """That of the root logger. The levels of other loggers are meant for handlers that the child does not have."""
    format: LogFormat | None
    """That of the root logger's first handler, or None if it has no handler."""


def describe_logging() -> LogSetup:
    """Return the configuration of this process."""
    root = logging.root
    return {"level": root.level, "format": _describe_format(root.handlers[0].formatter) if root.handlers else None}


def _describe_format(formatter: logging.Formatter | None) -> LogFormat:
    # logging has no public accessors for these, and a custom formatter may not have them at all.
    text, style = getattr(formatter, "_fmt", None), getattr(formatter, "_style", None)
    datefmt = getattr(formatter, "datefmt", None)
    defaults: dict[str, object] = getattr(style, "_defaults", None) or {}
    signs = {logging.StrFormatStyle: "{", logging.StringTemplateStyle: "$"}
    return {
        "text": text if isinstance(text, str) else "%(message)s",
        "style": next((sign for cls, sign in signs.items() if isinstance(style, cls)), "%"),
        "datefmt": datefmt if isinstance(datefmt, str) else None,
        "defaults": {name: value if isinstance(value, int | float) else str(value) for name, value in defaults.items()},
        "is_utc": getattr(formatter, "converter", None) is time.gmtime,
    }


def configure_logging(setup: LogSetup) -> None:
    """Apply the parent's configuration in this process."""
    if setup["format"] is not None:
        handler = logging.StreamHandler()
        handler.setFormatter(_LenientFormatter(setup["format"]))
        logging.basicConfig(level=setup["level"], handlers=[handler])


@final
class _LenientFormatter(logging.Formatter):
    """A formatter that formats each field separately, so that none can fail the record."""

    def __init__(self, settings: LogFormat) -> None:
        text, style = settings["text"], settings["style"]
        if not re.search(_STYLES[style][0], text):  # A custom formatter has its own syntax.
            text, style = logging.BASIC_FORMAT, "%"
        super().__init__(datefmt=settings["datefmt"])
        self._text, self._defaults = text, settings["defaults"]
        self._field, self._format_field = _STYLES[style]
        if settings["is_utc"]:
            self.converter = time.gmtime

    def usesTime(self) -> bool:
        return "asctime" in self._text

    def formatMessage(self, record: logging.LogRecord) -> str:
        values = self._defaults | vars(record)

        def format_field(field: re.Match[str]) -> str:
            try:
                return self._format_field(field[0], values)
            except Exception:
                return MISSING

        return re.sub(self._field, format_field, self._text)
