"""Structured logging with component paths and trace IDs, through structlog or the standard library."""

import logging
import sys
from collections.abc import Mapping, MutableMapping
from typing import Any, Literal

from ._exception_tree import members
from ._log_lines import guard_traceback, safe_message
from ._repeated_tracebacks import SHORTEN
from ._text import MAX_LINE, describe_error, printable, try_format
from ._tracebacks import is_long_chain, with_traceback_text

Level = Literal["debug", "info", "warning", "error", "critical"]

LEVELS: dict[Level, int] = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "error": logging.ERROR,
    "critical": logging.CRITICAL,
}


class GuardedLogger(logging.LoggerAdapter[logging.Logger]):
    """A standard logger that takes any exception as `exc_info`. `logging` tests its truth value before any filter."""

    def process(self, msg: object, kwargs: MutableMapping[str, Any]) -> tuple[object, MutableMapping[str, Any]]:
        if isinstance(error := kwargs.get("exc_info"), BaseException):
            kwargs["exc_info"] = type(error), error, error.__traceback__
        return msg, kwargs


def get_logger(name: str) -> GuardedLogger:
    """Return a logger whose records are printable and bounded, so that neither a call nor a handler fails on them.

    No text in a message or an exception can start a line of the log.
    """
    logger = logging.getLogger(name)
    logger.addFilter(_make_printable)
    return GuardedLogger(logger)


def _make_printable(record: logging.LogRecord) -> bool:
    """Rewrite the message and traceback only if necessary, because handlers may use their parts."""
    error = record.exc_info[1] if record.exc_info else None
    if error is not None and isinstance(record.args, tuple) and members(error) and is_long_chain(error):
        # The `repr` of a group has that of every member.
        record.args = tuple(_Placeholder(describe_error(error)) if each is error else each for each in record.args)
    message = try_format(logging.LogRecord.getMessage, record)
    if message is None and isinstance(record.args, tuple):
        record.args = tuple(map(_formattable_argument, record.args))
        message = try_format(logging.LogRecord.getMessage, record)
    if message is None:
        message = record.msg = f"{record.msg} (its arguments cannot be formatted)"
        record.args = ()
    if (len(message) > MAX_LINE or not message.isprintable()) and (shown := safe_message(message)) != message:
        record.msg, record.args = shown, ()
    shorten = vars(record).pop(SHORTEN, None)
    if record.exc_info and record.exc_info[1] is not None:
        error, text = with_traceback_text(record.exc_info[1])
        if error is not record.exc_info[1]:
            record.exc_info = type(error), error, record.exc_info[2]
        text = text.removesuffix("\n")
        if shorten is not None and (reference := shorten(error, text)) is not None:
            record.exc_text = printable(reference)  # formatters use this cache
        else:
            guard_traceback(record, text, error)
    return True


class _Placeholder(str):
    """Text that `%r` shows without quotes."""

    __slots__ = ()
    __repr__ = str.__str__


def _formattable_argument(value: object) -> object:
    if try_format(str, value) is not None and try_format(repr, value) is not None:
        return value
    return _Placeholder(describe_error(value) if isinstance(value, BaseException) else object.__repr__(value))


def current_trace_id() -> str | None:
    """Return the current OpenTelemetry trace ID as 32 hex digits, or None. Never imports OpenTelemetry."""
    trace: Any = sys.modules.get("opentelemetry.trace")
    if trace is None:
        return None
    span = trace.get_current_span().get_span_context()
    return f"{span.trace_id:032x}" if span.is_valid else None


def place(component: str) -> dict[str, object]:
    """Return the fields common to all log records: `component` and `trace_id`, which may be None."""
    return {"component": component, "trace_id": current_trace_id()}


class EventLog:
    """A component's structured logger, available as `context.log`. Thread-safe.

    `log.info("compacted", files=3)` logs an event with fields, adding `component` and `trace_id`. Events go to
    structlog if the program has configured it. Otherwise they go to the standard logger "tenure.events", with the
    fields in the message and the record attributes `component`, `trace_id`, `event` and `fields`.

    Fields are not redacted, so do not pass secrets.
    """

    __slots__ = ("component",)

    def __init__(self, component: str) -> None:
        self.component: str = component

    def debug(self, event: str, /, **fields: object) -> None:
        """Log `event` at DEBUG level."""
        self._emit("debug", event, fields)

    def info(self, event: str, /, **fields: object) -> None:
        """Log `event` at INFO level."""
        self._emit("info", event, fields)

    def warning(self, event: str, /, **fields: object) -> None:
        """Log `event` at WARNING level."""
        self._emit("warning", event, fields)

    def error(self, event: str, /, *, error: BaseException | None = None, **fields: object) -> None:
        """Log `event` at ERROR level, with the traceback of `error` if given."""
        self._emit("error", event, fields, error)

    def critical(self, event: str, /, *, error: BaseException | None = None, **fields: object) -> None:
        """Log `event` at CRITICAL level, with the traceback of `error` if given."""
        self._emit("critical", event, fields, error)

    def where_(self) -> dict[str, object]:
        """Return the context fields added to every event."""
        return place(self.component)

    def _emit(self, level: Level, event: str, fields: Mapping[str, object], error: BaseException | None = None) -> None:
        structlog: Any = sys.modules.get("structlog")
        where = self.where_()
        if structlog is not None and structlog.is_configured():
            more = {} if error is None else {"exc_info": with_traceback_text(error)[0]}
            shown = try_format(safe_message, event) or event  # structlog also takes an event that is no string.
            getattr(structlog.get_logger("tenure.events"), level)(shown, **{**fields, **where, **more})
            return
        log = get_logger("tenure.events")
        if log.isEnabledFor(LEVELS[level]):
            shown = "".join(f" {name}={_formattable_argument(value)!r}" for name, value in fields.items())
            extra = {**where, "event": event, "fields": dict(fields)}
            log.log(
                LEVELS[level],
                "%s: %s%s",
                where.get("path", self.component),
                event,
                shown,
                exc_info=error,
                extra=extra,
                stacklevel=3,
            )
