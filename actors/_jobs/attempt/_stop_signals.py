"""Tell whether a stop signal may have caused the failure of an attempt.

A terminal and systemd send the signal to every process, so it also ends the programs that a job has started.

Design: the handlers of SIGINT and SIGTERM belong to the host, such as a web server, which may stop the app much later.
They stay in charge, behind a proxy that notes the time. All times are those of `time.monotonic`.

Rejected: the start of the app's shutdown comes too late under a web server, and also follows the end of an `open`
block, which ends no program.
"""

import signal
import threading
import time
from collections.abc import Callable, Generator
from contextlib import contextmanager
from math import inf
from typing import Any, Final, final

from lifecycle._util._environment import simulated_environment
from lifecycle._util._exceptions import related

STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)

STOP_WINDOW: Final = 5.0
"""Seconds after a stop signal in which a failure is put down to it. A later one is the job's own."""

_STATUSES: Final = {status for number in STOP_SIGNALS for status in (-number, 128 + number)}


class _State:
    signalled_at = checked_at = -inf
    apps = 0


def note_stop_signal(*_: object) -> None:
    """Record that this process has received a stop signal. It can be the signal's handler."""
    _State.signalled_at = time.monotonic()


def last_stop_signal() -> float:
    """Return the time of this process's last stop signal."""
    return _State.signalled_at


def program_signalled_at(error: BaseException) -> float:
    """Return the present if `error`, as a `CalledProcessError` does, says that a stop signal has ended a program."""
    statuses = [vars(each).get("returncode") for each in related(error)]
    return time.monotonic() if any(isinstance(each, int) and each in _STATUSES for each in statuses) else -inf


@contextmanager
def noting_stop_signals() -> Generator[None]:
    """Note the stop signals during a block. That needs the main thread, and a handler that is written in Python."""
    if simulated_environment() is not None or threading.current_thread() is not threading.main_thread():
        yield
        return
    _State.apps += 1
    try:
        _wrap_handlers()
        yield
    finally:
        _State.apps -= 1
        if not _State.apps:
            _State.signalled_at = _State.checked_at = -inf
            for number in STOP_SIGNALS:
                if isinstance(handler := signal.getsignal(number), _Proxy):
                    signal.signal(number, handler.handler_)


def check_handlers(now: float) -> None:
    """Cover a handler that was installed after the app had started. Checking for every job would slow fast ones."""
    if _State.apps and now > _State.checked_at + 0.01 and threading.current_thread() is threading.main_thread():
        _State.checked_at = now
        _wrap_handlers()


def _wrap_handlers() -> None:
    for number in STOP_SIGNALS:
        if callable(handler := signal.getsignal(number)) and not isinstance(handler, _Proxy):
            signal.signal(number, _Proxy(handler))


@final
class _Proxy:
    """It equals its handler and has its attributes, because hosts and libraries look for their own handler."""

    def __init__(self, handler: Callable[..., object]) -> None:
        self.handler_ = handler

    def __call__(self, *args: object) -> None:
        note_stop_signal()
        self.handler_(*args)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.handler_, name)

    def __eq__(self, other: object) -> bool:
        return self.handler_ == other

    def __hash__(self) -> int:
        return hash(self.handler_)
