"""Make an application's text safe to show or store, whatever its characters and length."""

from __future__ import annotations

TYPE_CHECKING = False  # importing typing would delay `tenure tubes`
if TYPE_CHECKING:
    from typing import Any, Final

MAX_LINE: Final = 2000
MAX_TEXT: Final = 100_000
"""Default limits in characters: of one line, and of a text with several lines."""


def encodable(text: str, limit: int = MAX_LINE) -> str:
    """Escape lone surrogates, which UTF-8 cannot encode, and truncate. For formats that escape control characters."""
    return _truncated(text[: limit + 1].encode(errors="backslashreplace").decode(), limit)


def encodable_json(value: Any) -> Any:
    """Make every string within lists, tuples and dicts `encodable`. Strict JSON parsers reject lone surrogates."""
    cls = value.__class__
    if cls is dict:
        return {encodable_json(key): encodable_json(item) for key, item in value.items()}
    if cls in (list, tuple):
        return [encodable_json(item) for item in value]
    return encodable(value, MAX_TEXT) if isinstance(value, str) else value


def printable(text: str, limit: int = MAX_LINE) -> str:
    """Return one line with escapes for control characters and lone surrogates, truncated to `limit` characters."""
    shown = text[: limit + 1]
    if not shown.isprintable():
        shown = "".join(char if char.isprintable() else ascii(char)[1:-1] for char in shown)
    return _truncated(shown, limit)


def printable_lines(text: str, limit: int = MAX_TEXT) -> str:
    """Make each line `printable`. A text beyond `limit` loses its middle, because a traceback needs both ends."""
    lines = "\n".join(line[: MAX_LINE + 1] for line in text.replace("\r\n", "\n").split("\n"))
    if len(lines) > limit:
        lines = f"{lines[: limit // 2]}\n...\n{lines[-limit // 2 :]}"
    return "\n".join(printable(line.expandtabs(4)) for line in lines.split("\n"))


def error_text(error: BaseException) -> str:
    """Return `str(error)`, or a placeholder if the exception's `__str__` fails. The result is not yet printable."""
    try:
        return str(error)
    except Exception:
        return "<str() failed>"


def describe_error(error: BaseException, limit: int = 200) -> str:
    """Return the exception's class name and up to `limit` characters of its message, as one `printable` line."""
    lines = (line.strip() for line in error_text(error)[:MAX_TEXT].splitlines())
    text = printable(" ".join(filter(None, lines)), limit)
    return f"{type(error).__qualname__}: {text}" if text else type(error).__qualname__


def _truncated(text: str, limit: int) -> str:
    return text if len(text) <= limit else text[: limit - 3] + "..."
