"""Make an application's text safe to show or store, whatever its characters and length."""

from contextvars import ContextVar
lazy from collections.abc import Callable
lazy from typing import Any, Final

from ._exception_tree import is_plain_group, main_causes, members, relayed_failure

MAX_LINE: Final = 2000
MAX_TEXT: Final = 100_000
"""Default limits in characters: of one line, and of a text with several lines."""

MAX_LAST_ERROR: Final = 4000
"""The limit of the last error that an actor or a schedule keeps for its views."""

MAX_DESCRIPTION: Final = 1000
MAX_DESCRIBED_MEMBERS: Final = 10
MAX_MESSAGE: Final = 200
CAUSED_BY: Final = " (caused by "

_MAX_NESTING: Final = 2
_nesting: ContextVar[int] = ContextVar("tenure.error_nesting", default=0)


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


def counted(count: int, noun: str) -> str:
    """Return a count with its unit, such as "1 task" or "2 tasks"."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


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


def describe_error(error: BaseException, limit: int = MAX_MESSAGE) -> str:
    """Describe a failure as one `printable` line. Use this wherever an application's exception becomes text.

    The line has the class name and up to `limit` characters of the message, then the same for the `main_causes`. The
    exceptions in between are not formatted. An exception group is replaced by its members, unless it has a class of
    its own, such as `RestartLimitExceeded`.
    """
    texts: list[str] = []
    seen: set[int] = set()
    todo = [error]
    while todo and len(texts) < MAX_DESCRIBED_MEMBERS:
        if id(each := todo.pop()) in seen:
            continue
        if is_plain_group(each):
            seen.add(id(each))
            todo.extend(reversed(members(each)))
        else:
            text, causes = _headline(each, limit), _causes(each, limit, seen)
            texts.append(text if causes in text.partition(": ")[2] else f"{text}{CAUSED_BY}{causes})")
    return printable_with_cause("; ".join(texts), max(limit, MAX_DESCRIPTION))


def describe_causes(error: BaseException) -> str:
    """Return the part of `describe_error` that is about the causes, which may be empty."""
    return printable_with_cause(_causes(error, MAX_MESSAGE, set()), MAX_DESCRIPTION)


def cause_repr(cause: object) -> str:
    """Return the `repr` of a field that holds an exception, or its description if it leads to other exceptions."""
    if not isinstance(cause, BaseException):
        return repr(cause)
    is_last = cause.__cause__ is None and not members(cause) and relayed_failure(cause) is None
    return (is_last and _format_nested(repr, cause)) or f"<{describe_error(cause)}>"


def _causes(error: BaseException, limit: int, seen: set[int]) -> str:
    texts = (
        CAUSED_BY.join(_headline(each, limit) for each in branch) + ")" * (len(branch) - 1)
        for branch in main_causes(error, MAX_DESCRIBED_MEMBERS, seen)
    )
    return "; ".join(dict.fromkeys(texts))


def _headline(error: BaseException, limit: int) -> str:
    # An error of Tenure whose text has a traceback or another error's text defines `summary_`, which omits that.
    owner = next(cls for cls in type(error).__mro__ if "__str__" in vars(cls))
    summary = _format_nested(vars(owner).get("summary_", error_text), error)
    message = " ".join(filter(None, (line.strip() for line in summary[:MAX_TEXT].splitlines())))
    if relayed_failure(error) is not None:
        limit = MAX_MESSAGE  # The path of a deeply nested actor must not displace the cause.
    return type(error).__qualname__ + (f": {printable_with_cause(message, limit)}" if message else "")


def _format_nested(formatter: Callable[[Any], str], error: BaseException) -> str:
    """Format `error`, or return nothing. One like `RuntimeError(crashed)` comes back here for each link of a chain."""
    if (nesting := _nesting.get()) >= _MAX_NESTING:
        return ""
    with _nesting.set(nesting + 1):
        return try_format(formatter, error) or ""


def printable_with_cause(text: str, limit: int) -> str:
    """Make a text `printable`, keeping the last cause that it quotes. A chain from another process is only text."""
    if len(text) <= limit or CAUSED_BY not in text:
        return printable(text, limit)
    head, _, tail = text.rpartition(CAUSED_BY)
    bare = tail.rstrip(")")
    tail = tail[: len(bare) + max(0, bare.count("(") - bare.count(")"))]
    tail = f"{CAUSED_BY}{printable(tail, max(limit * 2 // 3, limit - len(head) - len(CAUSED_BY) - 1))})"
    return printable(head, limit - len(tail)) + tail


def _truncated(text: str, limit: int) -> str:
    return text if len(text) <= limit else text[: limit - 3] + "..."
