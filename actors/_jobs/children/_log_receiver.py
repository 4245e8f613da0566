"""In the worker, handle the log records of a child process in a thread.

Nothing more is read while the handlers are busy, so a child that logs faster than they write blocks on its socket.
"""

import logging
import pickle
import socket
import sys
from base64 import b64decode
from collections import deque
from contextlib import suppress
from contextvars import Context
from math import inf
from traceback import format_exception
from typing import Any, Final, NamedTuple, cast, final

import trio

from actors._jobs._current import CURRENT, JobAttempt
from lifecycle._process._worker import RemoteTraceback
from lifecycle._util._log_lines import safe_traceback
from lifecycle._util._logs import get_logger
from lifecycle._util._text import try_format

from ._errors import ErrorReport, copy_error
from ._log_settings import chain, code_key, handler_key, without

MAX_RECORD_BYTES: Final = 32_000_000
RECEIVE_BYTES: Final = 1 << 16
MAX_RECEIVES: Final = 16
"""Together they are more than the socket holds."""

_log: Final = get_logger("tenure.app")


class SentRecord(NamedTuple):
    """A log record, and the keys of the filters and handlers that the child has called itself."""

    fields: dict[str, Any]
    message: str
    error: ErrorReport | None
    job: JobAttempt | None
    filters: tuple[str, ...]
    handlers: dict[str, list[str]]


@final
class RecordReceiver:
    """The worker's end of one child's socket."""

    def __init__(self, connection: socket.socket, threads: trio.CapacityLimiter) -> None:
        connection.setblocking(False)
        self._socket = connection
        self._threads = threads
        self._partial = bytearray()
        self._lines: deque[bytearray] = deque()
        self._handling = trio.Lock()
        self._is_open = True
        self._has_reported = False

    async def run(self, scope: trio.CancelScope) -> None:
        """Handle records until the socket is closed or `scope` is cancelled."""
        with scope:
            while self._is_open:
                await trio.lowlevel.wait_readable(self._socket)
                await self.drain()

    async def drain(self, deadline: float = inf) -> None:
        """Handle the records that have been sent so far, or stop waiting at `deadline`.

        After that or a cancellation, a thread that has started continues.
        """
        self._receive()
        if not self._lines and not self._handling.locked():
            return
        with trio.move_on_at(deadline):
            async with self._handling:
                while self._lines:
                    try:
                        await trio.to_thread.run_sync(self._handle_all, limiter=self._threads, abandon_on_cancel=True)
                    except RuntimeError:  # The operating system has no thread for it.
                        await trio.sleep(1)

    def _receive(self) -> None:
        for _ in range(MAX_RECEIVES):
            try:
                data = self._socket.recv(RECEIVE_BYTES)
            except BlockingIOError:
                return
            except OSError:
                data = b""
            if not data:
                self._is_open = False
                return
            self._partial += data
            if b"\n" in data:
                *lines, self._partial = self._partial.split(b"\n")
                self._lines += filter(None, lines)
            elif len(self._partial) > MAX_RECORD_BYTES:
                self._partial.clear()

    def _handle_all(self) -> None:
        while self._lines:
            with suppress(BaseException):  # Neither a partial record nor a broken handler may end the jobs.
                sent: SentRecord = pickle.loads(b64decode(self._lines.popleft()))
                try:
                    Context().run(_handle, sent)
                except Exception as error:
                    self._report(sent, error)

    def _report(self, sent: SentRecord, error: Exception) -> None:
        """Log the first failure of a filter or handler. It omits the message, which the filter may have redacted."""
        if self._has_reported:
            return
        self._has_reported = True
        text = "Dropping log records of a child process, because a filter or handler of the logger %r has failed."
        try:
            _log.error(text, sent.fields["name"], exc_info=error)
        except Exception:  # The same filter has failed again.
            traceback = safe_traceback("".join(format_exception(error)), error)
            sys.stderr.writelines([text % sent.fields["name"], "\n", traceback])


def _handle(sent: SentRecord) -> None:
    """Do what `Logger.handle` does, without the child's part. The child has checked the levels of the loggers."""
    CURRENT.set(sent.job)
    record = logging.makeLogRecord(sent.fields)
    if try_format(logging.LogRecord.getMessage, record) is None:
        record.msg, record.args = sent.message, ()
    if sent.error is not None:
        error = sent.fields["exc_info"]
        if isinstance(error, BaseException):
            BaseException.__setattr__(error, "__cause__", RemoteTraceback(sent.error.traceback))
        else:
            error = copy_error(sent.error)
        record.exc_info = type(error), error, None
        text = record.exc_text or sent.error.traceback.removesuffix("\n")
        # The filter of `get_logger` has run in the child, but that does not store the traceback in the record.
        record.exc_text = safe_traceback(text, error) if record.name.startswith("tenure.") else text
    logger, filters = logging.getLogger(record.name), logging.Filterer()
    filters.filters = without(logger.filters, code_key, sent.filters)
    passed = cast("object", filters.filter(record))
    if logger.disabled or logger.manager.disable >= record.levelno or not passed:
        return
    record = passed if isinstance(passed, logging.LogRecord) else record  # A filter can replace it.
    loggers = [*chain(logger)]
    handlers = [
        one for each in loggers for one in without(each.handlers, handler_key, sent.handlers.get(each.name, ()))
    ]
    if not any(each.handlers for each in loggers) and logging.lastResort is not None:
        handlers = [logging.lastResort]
    for handler in handlers:
        if record.levelno >= handler.level:
            handler.handle(record)
