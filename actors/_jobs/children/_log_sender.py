"""In a child process, pass log records to the worker, for the filters and handlers that only the worker has.

`tenure run`, servers and test runners configure logging outside the app's modules, so a child cannot repeat that.

Invariants:
- Each filter and handler gets a record once: here if importing the app has created the same one, or else in the worker.
- No handler gets a record before the worker's filters on its logger have.
"""

import logging
import os
import pickle
import threading
from base64 import b64encode
from logging.handlers import QueueHandler
from typing import Any, cast, final

from actors._jobs._current import CURRENT
from lifecycle._util._text import try_format

from ._errors import report_error
from ._log_receiver import SentRecord
from ._log_settings import LoggerSettings, LogSettings, all_loggers, chain, filter_keys, handler_key, without
from ._log_values import portable_fields


@final
class RecordSender(logging.Handler):
    """Creating it takes over the logging of this process. It is a handler for the sake of the lock."""

    def __init__(self, fd: int, settings: LogSettings) -> None:
        super().__init__()
        self._fd = fd
        self._loggers: dict[str, LoggerSettings] = {}
        if not any(each.name.endswith("(_monitor)") for each in threading.enumerate()):  # No `QueueListener` runs here.
            for logger in all_loggers():
                logger.handlers = [each for each in logger.handlers if not isinstance(each, QueueHandler)]
        self._imported = {logger: [*logger.handlers] for logger in all_loggers() if logger.handlers}
        self.adopt(settings)
        # Without these, `logging` would write to standard error what no handler of this process takes.
        logging.root.addHandler(logging.NullHandler())
        logging.lastResort = logging.NullHandler()
        call_handlers = logging.Logger.callHandlers

        def dispatch(logger: logging.Logger, record: logging.LogRecord) -> None:
            filters, handlers = filter_keys(logger), dict[str, list[str]]()
            if not without(self._of(logger).filters, str, filters):
                call_handlers(logger, record)
                handlers = {each.name: [*map(handler_key, each.handlers)] for each in chain(logger)}
            theirs = [(self._of(each).handlers, handlers.get(each.name, ())) for each in chain(logger)]
            if not any(all for all, _ in theirs) or any(without(all, str, done) for all, done in theirs):
                self._send(_pack(record, filters, handlers))

        setattr(logging.Logger, "callHandlers", dispatch)  # noqa: B010 (type checkers refuse the assignment)

    def _of(self, logger: logging.Logger) -> LoggerSettings:
        return self._loggers.get(logger.name, LoggerSettings())

    def adopt(self, settings: LogSettings) -> None:
        """Apply the worker's levels, and drop the handlers that it has replaced or changed since its own import."""
        logging.disable(settings.disable)
        names, self._loggers = {"root", *self._loggers, *settings.loggers}, settings.loggers
        for logger in map(logging.getLogger, names):
            level, logger.disabled, logger.propagate, *_ = self._of(logger)
            logger.setLevel(level)
        for logger, handlers in self._imported.items():
            for handler in without(handlers, handler_key, self._of(logger).handlers):
                logger.removeHandler(handler)

    def _send(self, record: SentRecord) -> None:
        # The first newline ends a record that a timeout has cut short.
        left = memoryview(b"\n%b\n" % b64encode(pickle.dumps(record)))
        with cast("Any", self.lock):
            while left:
                left = left[os.write(self._fd, left) :]


def _pack(record: logging.LogRecord, filters: tuple[str, ...], handlers: dict[str, list[str]]) -> SentRecord:
    if (message := try_format(logging.LogRecord.getMessage, record)) is None:
        message = f"{record.msg} (its arguments cannot be formatted)"
    error = record.exc_info[1] if record.exc_info else None
    fields = portable_fields(vars(record) | {"exc_info": error}, message)
    return SentRecord(fields, message, None if error is None else report_error(error), CURRENT.get(), filters, handlers)
