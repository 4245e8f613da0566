"""Keep an application's text from starting a line of the log, where it could pass for a record."""

from functools import lru_cache
from typing import Final
lazy from logging import LogRecord

from ._exception_tree import related
from ._text import printable_lines

INDENT: Final = "  "

_TRACEBACK_HEADINGS: Final = frozenset(
    {
        "Traceback (most recent call last):",
        "The above exception was the direct cause of the following exception:",
        "During handling of the above exception, another exception occurred:",
    }
)


def safe_message(message: str) -> str:
    """Make a message printable, and indent the lines after its first, unless they all are indented already."""
    first, *rest = printable_lines(message).split("\n")
    if any(map(_is_at_margin, rest)):
        rest = [line and INDENT + line for line in rest]
    return "\n".join([first, *rest])


def safe_traceback(text: str, error: BaseException) -> str:
    """Make the traceback of `error` printable, and indent its notes and the further lines of its messages.

    The lines that Python itself writes stay in place, because log collectors recognize a traceback by them.
    """
    classes = {type(each) for each in related(error)}
    names = {name for cls in classes for name in (cls.__qualname__, f"{cls.__module__}.{cls.__qualname__}")}
    first, *rest = printable_lines(text).split("\n")
    lines, is_quoted = [first], False
    for line in rest:
        if _is_at_margin(line):
            is_quoted = line not in _TRACEBACK_HEADINGS and line.partition(": ")[0] not in names
        lines.append(INDENT + line if line and is_quoted else line)
    return "\n".join(lines)


def guard_traceback(record: LogRecord, text: str, error: BaseException) -> None:
    """Make formatters show `error`, the exception of `record`, as a `safe_traceback`. `text` is its usual one."""
    if safe_traceback(text, error) != text:
        record.__class__ = _guarded_class(type(record))  # type: ignore[arg-type]  # A class is hashable.


@lru_cache(maxsize=16)
def _guarded_class(base: type[LogRecord]) -> type[LogRecord]:
    """Return a subclass of `base`, the class of the application's records, that guards the traceback.

    The text is made safe when a formatter stores it. Storing it in advance would bypass `Formatter.formatException`,
    which may redact secrets.
    """

    class GuardedRecord(base):  # type: ignore[misc, valid-type]
        __slots__ = ()

        def __setattr__(self, name: str, value: object) -> None:
            error = self.exc_info[1] if name == "exc_text" and self.exc_info else None
            if error is not None and isinstance(value, str):
                value = safe_traceback(value, error)
            super().__setattr__(name, value)

        def __reduce__(self) -> tuple[object, ...]:  # `pickle` cannot find a local class by its name.
            return _new_guarded_record, (base,), self.__getstate__()

    return GuardedRecord


def _new_guarded_record(base: type[LogRecord]) -> LogRecord:
    return object.__new__(_guarded_class(base))  # type: ignore[arg-type]


def _is_at_margin(line: str) -> bool:
    return line[:1] not in ("", " ")
