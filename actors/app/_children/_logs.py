"""Pass the log records of a child process to its worker, unless importing the app has configured logging.

`tenure run`, servers and test runners configure logging outside the app's modules, so a child cannot repeat that.
"""

from __future__ import annotations

import json
import logging
import os
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, final

from lifecycle._util._text import try_format
from lifecycle._util._tracebacks import with_traceback_text

if TYPE_CHECKING:
    from collections.abc import Iterator

    import trio

MAX_RECORD_BYTES: Final = 16_000_000


def levels() -> dict[str, int]:
    """Return the levels of this process's loggers."""
    loggers = [logging.root, *logging.root.manager.loggerDict.values()]
    return {each.name: each.level for each in loggers if isinstance(each, logging.Logger) and each.level}


def send_records(fd: int, worker_levels: dict[str, int]) -> None:
    """In the child, adopt the worker's levels, and write records to `fd` if the root logger has no handler."""
    for name, level in ({"root": logging.NOTSET} | worker_levels).items():
        logging.getLogger(name).setLevel(level)
    if not logging.root.handlers:
        logging.root.addHandler(_ToWorker(fd))


@final
class _ToWorker(logging.Handler):
    def __init__(self, fd: int) -> None:
        super().__init__()
        self._fd = fd

    def emit(self, record: logging.LogRecord) -> None:
        if (message := try_format(logging.LogRecord.getMessage, record)) is None:
            message = f"{record.msg} (its arguments cannot be formatted)"
        fields = vars(record) | {"msg": message, "args": None, "exc_info": None}
        if record.exc_info and record.exc_info[1] is not None and not record.exc_text:
            fields["exc_text"] = with_traceback_text(record.exc_info[1])[1].removesuffix("\n")
        handled = [each.name for each in _loggers(record.name) if each.handlers and self not in each.handlers]
        try:
            line = json.dumps([handled, fields], default=_shown)
        except (TypeError, ValueError):  # An `extra` has a cycle, or keys that JSON lacks.
            plain = {
                key: each if isinstance(each, int | float | str | None) else _shown(each)
                for key, each in fields.items()
            }
            line = json.dumps([handled, plain], skipkeys=True)
        left = memoryview(f"\n{line}\n".encode())  # The first newline ends a record that a timeout has cut short.
        while left:
            left = left[os.write(self._fd, left) :]


def _shown(value: object) -> str:
    return try_format(str, value) or object.__repr__(value)


def _loggers(name: str) -> Iterator[logging.Logger]:
    logger: logging.Logger | None = logging.getLogger(name)
    while logger is not None:
        yield logger
        logger = logger.parent if logger.propagate else None


async def receive_records(stream: trio.abc.ReceiveStream) -> None:
    """In the worker, handle a child's records until the socket is closed."""
    pending = bytearray()
    async for data in stream:
        pending += data
        if b"\n" in data:
            *lines, pending = pending.split(b"\n")
            for line in filter(None, lines):
                with suppress(Exception):  # Neither a partial record nor a broken handler may end the jobs.
                    _handle(*json.loads(line))
        elif len(pending) > MAX_RECORD_BYTES:
            pending.clear()


def _handle(handled: list[str], fields: dict[str, Any]) -> None:
    """Call the handlers of the loggers that had none in the child."""
    record = logging.makeLogRecord(fields)
    handlers = [one for each in _loggers(record.name) if each.name not in handled for one in each.handlers]
    if not handlers and not handled and logging.lastResort is not None:
        handlers = [logging.lastResort]
    for handler in handlers:
        if record.levelno >= handler.level:
            handler.handle(record)
