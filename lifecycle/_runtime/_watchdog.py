"""Enforce the shutdown deadline from a thread, so that it holds while the event loop is blocked.

Invariants:
- The deadline counts from the arrival of the first signal, not from when the event loop notices it. It only moves
  earlier; only `postpone` and `allow` delay the exit.
- Once the time is up, nothing that can block runs in the watchdog thread. A second thread writes the report, and the
  process exits after `OUTPUT_TIMEOUT` whether or not it has finished.
- The previous signal handlers and wakeup descriptor are restored on exit. The descriptor still receives every signal,
  and the handlers all but a repeated SIGTERM; see `_stop_requests`.
- All times are real time (`time.monotonic`).

Design: Python runs signal handlers only between bytecodes of the main thread, so a handler cannot see a signal that
arrives during a C call such as a database query. The interpreter does write every signal number to its wakeup
descriptor immediately. The watchdog takes over that descriptor and forwards what it reads to the previous owner. It
waits `GRACE` seconds past the deadline, because a responsive event loop writes a better report than a thread, which
cannot safely walk the task tree.

C code that holds the GIL starves the watchdog thread too. For that case, the Python signal handler arms a
`faulthandler` timer as a backstop.

Rejected:
- A Trio deadline alone. It cannot fire while a task blocks the event loop.
- `faulthandler` alone. It always exits with status 1 and publishes no report. A process also has only one such timer,
  which test runners use.
- `sys.exit` or an exception. In a thread they end only that thread, and a normal exit would wait for the blocked code.
"""

import faulthandler
import os
import signal
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import NoReturn, Self, final

import trio

from lifecycle._report._publish import OVERRUN_STATUS, end_process
from lifecycle._tasks._stack import thread_frames
from lifecycle._util._thread_limit import on_thread_limit

from ._stop_requests import RepeatFilter

GRACE = 1.0
"""Seconds past the deadline in which a responsive event loop can produce the full shutdown report itself."""

OUTPUT_TIMEOUT = 1.0
"""Seconds for the watchdog's own output. The blocked call may be a write to stderr, or may hold a logging lock."""

ANSWER_WITHIN = 0.5
"""Seconds in which the event loop is expected to notice Ctrl-C."""

_MAX_WAIT = 86400.0  # larger timeouts can overflow the system's time types
_STDERR = 2

_active: list[DeadlineWatchdog] = []


@final
class DeadlineWatchdog:
    """A context manager that exits the process if its block outlasts the shutdown deadline.

    Enter it in the main thread, once the stop signals have their Python handlers. The deadline is `within`
    seconds after the first signal, or the time of a second request. `GRACE` seconds later the watchdog prints the main
    thread's stack, passes it to `on_expiry` in another thread, and exits with `status`.
    """

    def __init__(
        self,
        name: str,
        within: float,
        on_expiry: Callable[[tuple[str, ...]], object] | None = None,
        *,
        status: int = OVERRUN_STATUS,
    ) -> None:
        self._status = status
        self._name = name
        self._within = within
        self._on_expiry = on_expiry
        self._deadline = inf
        self._requested_at = inf
        self._not_before = -inf
        self.repeats = RepeatFilter(time.monotonic, self._on_request)
        self._requests = self.repeats.requests
        self._previous_fd = -1
        self._backstop_armed = False
        self._closed = False
        self.is_loop_answering: Callable[[], bool] | None = None
        """If set, it tells whether the event loop has noticed the first signal. If not, the watchdog answers Ctrl-C."""
        self._answer_at = inf

    def __enter__(self) -> Self:
        self._token = trio.lowlevel.current_trio_token()
        self._loop_thread = threading.get_ident()
        self._reader, self._writer = socket.socketpair()
        self._writer.setblocking(False)
        self._thread = threading.Thread(target=self._watch, name="tenure-shutdown-watchdog", daemon=True)
        with on_thread_limit():
            self._thread.start()
        self.repeats.__enter__()
        self._previous_fd = signal.set_wakeup_fd(self._writer.fileno(), warn_on_full_buffer=False)
        _active.append(self)
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._closed = True
        self.repeats.__exit__()
        self._restore_wakeup_fd()
        self._wake()
        self._thread.join()
        if self._backstop_armed:
            faulthandler.cancel_dump_traceback_later()
        self._reader.close()
        self._writer.close()

    def _restore_wakeup_fd(self) -> None:
        # Blocks in different tasks can end in any order. Nothing may keep the number of a closed descriptor.
        own = self._writer.fileno()
        _active.remove(self)
        for other in _active:
            if other._previous_fd == own:
                other._previous_fd = self._previous_fd
        current = signal.set_wakeup_fd(-1)
        signal.set_wakeup_fd(self._previous_fd if current == own else current, warn_on_full_buffer=False)

    def since_signal(self) -> float:
        """Return the seconds since the first signal arrived, or 0.0 if there was none."""
        return max(0.0, time.monotonic() - self._requests.first_at)

    def elapsed(self) -> float:
        """Return the seconds since the first signal or `expire_in` call, or 0.0 if there was none."""
        return max(self.since_signal(), time.monotonic() - self._requested_at)

    def expire_in(self, seconds: float) -> None:
        """Move the deadline to `seconds` from now, unless it is already earlier."""
        self._requested_at = min(self._requested_at, time.monotonic())
        self._deadline = min(self._deadline, time.monotonic() + seconds)
        self._wake()

    def postpone(self, seconds: float) -> None:
        """Do not exit during the next `seconds`, even if the deadline has passed."""
        self._not_before = time.monotonic() + seconds
        self._arm_backstop()

    def allow(self, seconds: float) -> None:
        """Replace `within` after the first signal, so that it ends `seconds` from now. A second request still wins."""
        self._within = self.since_signal() + seconds
        self._on_request()

    def _time_left(self) -> float:
        deadline = min(self._deadline, self._requests.first_at + self._within, self._requests.second_at)
        return max(deadline + GRACE, self._not_before) - time.monotonic()

    def _wake(self) -> None:
        with suppress(OSError):  # full, so the thread wakes anyway, or already closed
            self._writer.send(b"\0")  # No signal has the number 0.

    def _on_request(self) -> None:
        self._arm_backstop()
        self._wake()

    def _arm_backstop(self) -> None:
        """Cover C code that holds the GIL and so starves the thread. faulthandler needs no GIL, but exits with 1.

        A process has only one such timer, which test runners also use, so it is taken only after a signal.
        """
        left = self._time_left()
        if self._requests.has_handled and not self._closed and left < _MAX_WAIT:
            self._backstop_armed = True
            faulthandler.dump_traceback_later(max(0.0, left) + 2 * OUTPUT_TIMEOUT, exit=True, file=_STDERR)

    @staticmethod
    def before_fork_() -> None:
        """Stop the backstop. A child would wait forever for its thread when it exits or sets the timer."""
        if any(each._backstop_armed for each in _active):
            faulthandler.cancel_dump_traceback_later()

    @staticmethod
    def after_fork_() -> None:
        """Restart the backstop in the parent."""
        for each in [*_active]:
            each._arm_backstop()

    # -- the watchdog thread

    def _watch(self) -> None:
        while not self._closed:
            left = self._time_left()
            if left <= 0:
                self._expire()
            until_answer = self._answer_at - time.monotonic()
            if until_answer <= 0:
                self._answer_interrupt()
                continue
            self._reader.settimeout(min(left, until_answer, _MAX_WAIT))
            with suppress(TimeoutError):
                for number in self._reader.recv(256).replace(b"\0", b""):
                    self._receive(number)

    def _receive(self, number: int) -> None:
        if self.repeats.is_handler_of(number):
            self._requests.record_seen(number, time.monotonic())
            if number == signal.SIGINT and self.is_loop_answering is not None:
                self._answer_at = min(self._answer_at, time.monotonic() + ANSWER_WITHIN)
            # A child that C code has forked shares the descriptor. Once the loop runs, our own signals are handled.
            self._token.run_sync_soon(self._requests.discard_unhandled, idempotent=True)
        if self._previous_fd != -1:
            with suppress(OSError):
                os.write(self._previous_fd, bytes([number]))

    def _answer_interrupt(self) -> None:
        is_loop_answering, self.is_loop_answering, self._answer_at = self.is_loop_answering, None, inf
        is_first_request = self._requests.first_at < inf and self._requests.second_at == inf
        if is_first_request and is_loop_answering is not None and not is_loop_answering():
            with suppress(RuntimeError):  # No thread can be started. This one must not wait for standard error.
                threading.Thread(target=self._print_blocking_call, name="tenure-interrupt", daemon=True).start()

    def _print_blocking_call(self) -> None:
        where = "".join(f": {frame}" for frame in thread_frames(self._loop_thread)[-1:])
        text = f"Interrupted. Waiting for a call that blocks the event loop{where}. Press Ctrl-C again to exit.\n"
        with suppress(OSError):
            os.write(_STDERR, (("\n" if os.isatty(_STDERR) else "") + text).encode(errors="backslashreplace"))

    def _expire(self) -> NoReturn:
        try:
            reporter = threading.Thread(target=self._report, name="tenure-shutdown-report", daemon=True)
            reporter.start()
            reporter.join(OUTPUT_TIMEOUT)
        finally:  # Exit even if no thread can be started.
            os._exit(self._status)

    def _report(self) -> None:
        stack = thread_frames(self._loop_thread)
        cause = "after a second signal" if self._requests.second_at < inf else "by its shutdown deadline"
        heading = (
            f"{self._name} did not stop {cause}; exiting with status {self._status}. "
            "Event loop stack (most recent call last):"
        )
        with suppress(OSError):
            os.write(_STDERR, "\n  ".join([heading, *stack]).encode(errors="backslashreplace") + b"\n")
        if self._on_expiry is not None:
            self._on_expiry(stack)
        end_process(self._status)


os.register_at_fork(
    before=DeadlineWatchdog.before_fork_, after_in_parent=DeadlineWatchdog.after_fork_, after_in_child=_active.clear
)
