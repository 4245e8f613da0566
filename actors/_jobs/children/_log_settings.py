"""Describe the configuration of logging, so that a worker and its child can tell which parts they both have."""

import logging
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple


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
