"""In the parent, handle the log records of a child process.

Nothing more is read while the handlers are busy, so a child that logs faster than they write blocks on its socket.

Design: Filters and handlers run on the event loop, as they do for the program's own records. One that sends an actor a
message or uses a SQLite connection works only there. Those of a job run in a thread, as they do for any `def` job.
"""

import atexit
import logging
import os
import pickle
import socket
import sys
import threading
from binascii import a2b_base64
from collections import deque
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from contextvars import Context, ContextVar
from math import inf
from traceback import format_exception
from typing import Any, Final, cast, final
from weakref import WeakSet

import trio

from lifecycle._util._background import running
from lifecycle._util._log_lines import safe_traceback
from lifecycle._util._logs import get_logger
from lifecycle._util._text import try_format

from ._log_settings import SENDERS, SentRecord, chain, code_key, handler_key, place_of, without
lazy from ._worker import RemoteTraceback

MAX_RECORD_BYTES: Final = 32_000_000
RECEIVE_BYTES: Final = 1 << 16
MAX_RECEIVES: Final = 16
"""Together they are more than the socket holds."""

MAX_THREADS: Final = 100
LOG_TIMEOUT: Final = 1.0
"""Seconds for the last records of a child. Their thread then continues alone."""

_THREADS: Final = trio.lowlevel.RunVar[trio.CapacityLimiter | None]("tenure_log_threads", default=None)


@final
class RecordReceiver:
    """The parent's end of one child's socket.

    Filters and handlers see the child's value of `variable`. Their failure is reported to the logger `logger`.
    """

    def __init__(
        self,
        connection: socket.socket,
        logger: str,
        variable: ContextVar[Any] | None = None,
        *,
        in_thread: bool = False,
    ) -> None:
        connection.setblocking(False)
        self._socket = connection
        self._log = get_logger(logger)
        self._variable = variable
        self._in_thread = in_thread
        self._partial = bytearray()
        self._lines: deque[bytearray] = deque()
        self._handling = trio.Lock()
        self._in_order = threading.Lock()
        """A thread that is no longer awaited may still be at work when the next one starts."""
        self._is_open = True
        self._has_reported = False

    @asynccontextmanager
    async def reading(self) -> AsyncGenerator[None]:
        """Handle records during the block, even if it is cancelled: a child that cleans up must be able to log."""
        scope = trio.CancelScope(shield=True)

        async def read() -> None:
            with scope:
                while self._is_open:
                    await trio.lowlevel.wait_readable(self._socket)
                    await self.drain()

        async with running(read):
            try:
                yield
            finally:
                scope.cancel()

    async def aclose(self) -> None:
        """Handle the last records of a child that has exited, and close the socket. Shielded from cancellation."""
        with self._socket, trio.CancelScope(relative_deadline=LOG_TIMEOUT, shield=True):
            self._receive()
            self._is_open = False
            _FINISHED.add(self)
            async with self._handling:
                await self._handle_received()

    def has_records(self) -> bool:
        """Return whether any record that has been sent so far is still to be handled."""
        if not self._lines and not self._handling.locked():
            self._receive()
        return bool(self._lines) or self._handling.locked()

    async def drain(self, deadline: float = inf) -> None:
        """Handle the records that have been sent so far, or stop waiting at `deadline`.

        After that or a cancellation, a thread that has started continues. The event loop finishes what it has read.
        """
        if self.has_records():
            with trio.move_on_at(deadline):
                async with self._handling:
                    await self._handle_received()
                    self._receive()
                    await self._handle_received()

    async def _handle_received(self) -> None:
        if not self._in_thread:
            while self._lines:
                self._handle_next()
                await trio.lowlevel.cancel_shielded_checkpoint()
            return
        if (threads := _THREADS.get()) is None:
            _THREADS.set(threads := trio.CapacityLimiter(MAX_THREADS))
        while self._lines or self._in_order.locked():
            try:
                await trio.to_thread.run_sync(self.handle_all, limiter=threads, abandon_on_cancel=True)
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

    def handle_all(self) -> None:
        """Pass the records that have been received to their handlers, in this thread."""
        with self._in_order:
            while self._lines:
                self._handle_next()

    @trio.lowlevel.enable_ki_protection  # It would suppress a Ctrl-C.
    def _handle_next(self) -> None:
        with suppress(BaseException):  # Neither a partial record nor a broken handler may end the program.
            sent: SentRecord = pickle.loads(a2b_base64(self._lines.popleft()))
            context = Context()
            if self._variable is not None:
                context.run(self._variable.set, sent.context)
            try:
                context.run(_handle, sent)
            except Exception as error:
                self._report(sent, error)

    def _report(self, sent: SentRecord, error: Exception) -> None:
        """Log the first failure of a filter or handler. It omits the message, which the filter may have redacted."""
        if self._has_reported:
            return
        self._has_reported = True
        text = "Dropping log records of a child process, because a filter or handler of the logger %r has failed."
        try:
            self._log.error(text, sent.fields["name"], exc_info=error)
        except Exception:  # The same filter has failed again.
            traceback = safe_traceback("".join(format_exception(error)), error)
            sys.stderr.writelines([text % sent.fields["name"], "\n", traceback])


_FINISHED: Final = WeakSet[RecordReceiver]()
"""The receivers of children that have exited. One whose thread is still at work stays here."""


@atexit.register
def _handle_the_rest() -> None:
    """Trio's threads are daemons, so the exit would cut them short. This runs before `logging` closes the handlers."""
    for receiver in [*_FINISHED]:
        receiver.handle_all()


os.register_at_fork(after_in_child=_FINISHED.clear)  # The threads that hold their locks do not exist there.


def _handle(sent: SentRecord) -> None:
    """Do what `Logger.handle` does, without the child's part. The child has checked the levels of the loggers."""
    record = logging.makeLogRecord(sent.fields)
    if try_format(logging.LogRecord.getMessage, record) is None:
        record.msg, record.args = sent.message, ()
    if sent.error is not None:
        error = sent.fields["exc_info"]
        error = error if isinstance(error, BaseException) else sent.error.copy()
        BaseException.__setattr__(error, "__cause__", RemoteTraceback(sent.error.traceback))
        record.exc_info = type(error), error, None
        text = record.exc_text or sent.error.traceback.removesuffix("\n")
        # The filter of `get_logger` has run in the child, but that does not store the traceback in the record.
        record.exc_text = safe_traceback(text, error) if record.name.startswith("tenure.") else text
    logger, filters = logging.getLogger(record.name), logging.Filterer()
    filters.filters = without(logger.filters, code_key, sent.filters)
    passed = cast("object", filters.filter(record))
    if logger.disabled or logger.manager.disable >= record.levelno or not passed:
        return
    if any(sent.places) and not logger.isEnabledFor(record.levelno):  # The child has its own level for its handlers.
        return
    record = passed if isinstance(passed, logging.LogRecord) else record  # A filter can replace it.
    is_unhandled = not sent.places and not any(sent.handlers.values())
    if SENDERS and is_unhandled:  # This process is a child too, so the program's handlers are in its parent.
        SENDERS[0](logger, record)
        return
    loggers = [*chain(logger)]
    handlers = [
        one for each in loggers for one in without(each.handlers, handler_key, sent.handlers.get(each.name, ()))
    ]
    if not sent.places and not any(each.handlers for each in loggers) and logging.lastResort is not None:
        handlers = [logging.lastResort]
    for handler in handlers:
        is_replaced = bool(place := place_of(handler)) and place in sent.places
        if record.levelno >= handler.level and not is_replaced:
            handler.handle(record)
