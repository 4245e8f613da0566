"""Make an application's text safe to show or store, whatever its characters and length."""

from __future__ import annotations

from ._exception_tree import is_worker_traceback, members

TYPE_CHECKING = False  # importing typing would delay `tenure tubes`
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from typing import Any, Final

MAX_LINE: Final = 2000
MAX_TEXT: Final = 100_000
"""Default limits in characters: of one line, and of a text with several lines."""

MAX_DESCRIPTION: Final = 1000
MAX_DESCRIBED_MEMBERS: Final = 10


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


def try_format(formatter: Callable[[Any], str], value: object) -> str | None:
    """Return `formatter(value)`, or None if the application's `__str__`, `__repr__` or the like fails."""
    try:
        return formatter(value)
    except KeyboardInterrupt:
        raise
    except BaseException:  # noqa: ASYNC103 (nothing is awaited)
        return None  # noqa: ASYNC104 (synchronous code is not cancelled)


def error_text(error: BaseException) -> str:
    """Return `str(error)`, or a placeholder if the exception's `__str__` fails. The result is not yet printable."""
    text = try_format(str, error)
    return "<str() failed>" if text is None else text


def describe_error(error: BaseException, limit: int = 200) -> str:
    """Describe a failure as one `printable` line. Use this wherever an application's exception becomes text.

    The line has the class name and up to `limit` characters of the message, then the same for the direct cause. An
    exception group is replaced by its members, unless it has a class of its own, such as `RestartLimitExceeded`.
    """
    return _truncated(_described([error], limit, with_causes=True), max(limit, MAX_DESCRIPTION))


def _described(errors: Sequence[BaseException], limit: int, *, with_causes: bool) -> str:
    texts: list[str] = []
    todo = [*reversed(errors)]
    while todo and len(texts) < MAX_DESCRIBED_MEMBERS:
        error = todo.pop()
        if type(error) in (ExceptionGroup, BaseExceptionGroup):
            todo.extend(reversed(members(error)))
            continue
        # An error of Tenure whose text ends in a traceback defines `summary_`, which omits it.
        summary = try_format(vars(type(error)).get("summary_", error_text), error) or ""
        lines = (line.strip() for line in summary[:MAX_TEXT].splitlines())
        message = " ".join(filter(None, lines))
        text = type(error).__qualname__ + (f": {printable(message, limit)}" if message else "")
        causes = members(error) or [
            each for each in [error.__cause__] if each is not None and not is_worker_traceback(each)
        ]
        # Many wrappers, such as `ActorCrashed`, quote their cause.
        if with_causes and (cause := _described(causes, limit, with_causes=False)) not in message:
            text += f" (caused by {cause})"
        texts.append(text)
    return "; ".join(texts)


def _truncated(text: str, limit: int) -> str:
    return text if len(text) <= limit else text[: limit - 3] + "..."
