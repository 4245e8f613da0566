"""Describe the configuration of logging, so that a parent and its child can tell which parts they both have."""

import logging
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple

SENDERS: Final[list[Callable[[logging.Logger, logging.LogRecord], None]]] = []
"""In a child process, the function that passes a record to its own handlers and to its parent. Otherwise empty."""


class LoggerSettings(NamedTuple):
    """One logger. The defaults are those of a new one."""

    level: int = logging.NOTSET
    disabled: bool = False
    propagate: bool = True
    filters: tuple[str, ...] = ()
    handlers: tuple[str, ...] = ()


class LogSettings(NamedTuple):
    """The level of `logging.disable`, and the loggers that have any setting."""

    disable: int
    loggers: dict[str, LoggerSettings]

    @staticmethod
    def from_json(values: Any) -> LogSettings:
        """Return the settings that JSON has turned into lists."""
        disable, loggers = values
        return LogSettings(disable, {name: LoggerSettings(*each) for name, each in loggers.items()})


class SentRecord(NamedTuple):
    """A log record, and the filters and handlers that the child has called itself."""

    fields: dict[str, Any]
    message: str
    error: Any
    """A `LoggedError` or None."""
    context: object
    filters: tuple[str, ...]
    handlers: dict[str, list[str]]
    """By logger, the keys of those that the parent also has."""
    places: list[str]
    """The result of `place_of` for each of the others."""


def log_settings() -> LogSettings:
    """Return those of this process."""
    loggers = {
        each.name: LoggerSettings(
            each.level, each.disabled, each.propagate, filter_keys(each), tuple(map(handler_key, each.handlers))
        )
        for each in all_loggers()
        if each.level or each.handlers or each.filters or each.disabled or not each.propagate
    }
    return LogSettings(logging.root.manager.disable, loggers)


def all_loggers() -> list[logging.Logger]:
    """Return the loggers of this process."""
    found = [logging.root, *logging.root.manager.loggerDict.values()]
    return [each for each in found if isinstance(each, logging.Logger)]


def chain(logger: logging.Logger | None) -> Iterator[logging.Logger]:
    """Yield the loggers whose handlers get the records of `logger`."""
    while logger is not None:
        yield logger
        logger = logger.parent if logger.propagate else None


def code_key(value: Any) -> str:
    """Return what identifies a filter or formatter in another process."""
    return str(getattr(value, "__qualname__", type(value).__qualname__))


def filter_keys(owner: logging.Filterer) -> tuple[str, ...]:
    """Return the keys of the filters of a logger or handler."""
    return tuple(map(code_key, owner.filters))


def place_of(handler: logging.Handler) -> str:
    """Return the file or standard stream to which a handler writes, or nothing."""
    if (file := vars(handler).get("baseFilename")) is not None:
        return str(file)
    stream = getattr(handler, "stream", handler)
    if stream is sys.stderr or stream is sys.__stderr__:
        return "<stderr>"
    return "<stdout>" if stream is sys.stdout or stream is sys.__stdout__ else ""


def handler_key(handler: logging.Handler) -> str:
    """Return what identifies a handler in another process, including its level, format and filters."""
    formatter, place = handler.formatter, vars(handler).get("baseFilename")
    text = getattr(formatter, "_fmt", None)
    return f"{code_key(handler)} {place} {handler.level} {code_key(formatter)} {text} {filter_keys(handler)}"


def without[T](items: Iterable[T], key: Callable[[T], str], keys: Iterable[str]) -> list[T]:
    """Return `items`, less the first one for each of `keys`."""
    left, kept = [*keys], list[T]()
    for each in items:
        if key(each) in left:
            left.remove(key(each))
        else:
            kept.append(each)
    return kept
