"""The main program of a process lane worker, which runs one call at a time.

It is run by file path and does not import the package, so it starts quickly. Messages are length-prefixed. The first
carries `sys.path` and `sys.argv`, and each later one is a call. The worker writes `BEGUN` before a call and one reply
after it. An empty message ends the worker.
"""

from __future__ import annotations

import fcntl
import io
import os
import pickle
import select
import signal
import struct
import sys
import traceback
from contextlib import suppress
from contextvars import copy_context
from importlib import import_module
from typing import TYPE_CHECKING, cast

if TYPE_CHECKING:
    from collections.abc import Callable

HEADER = struct.Struct("!Q")
BEGUN = b"B"
"""The acknowledgment sent before each call. If the worker dies without sending it, the call did not run."""

_forked = False


def main(requests_fd: int, replies_fd: int, lifeline_fd: int) -> None:
    """Serve calls until the parent ends this worker, closes the request pipe or exits."""
    # Ignored and blocked signals survive exec, so they would be passed on to every program that a call starts.
    stop_signals = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
    for number in stop_signals:
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, stop_signals)
    for fd in (requests_fd, replies_fd, lifeline_fd):
        os.set_inheritable(fd, False)
    _exit_with_parent(lifeline_fd)
    os.register_at_fork(after_in_child=lambda: _close_in_child(requests_fd, replies_fd))
    _restore_path_and_arguments(_receive_message(requests_fd))
    while request := _receive_message(requests_fd):
        os.write(replies_fd, BEGUN)
        answer = _run_call(request)
        if _forked:
            return
        _flush_output()
        _send(replies_fd, HEADER.pack(len(answer)) + answer)


def _flush_output() -> None:
    """Write what a call has printed, which a kill would lose. Line buffering would make bulk output much slower."""
    with suppress(Exception):  # The stream may be missing, closed or replaced.
        sys.stdout.flush()


def _restore_path_and_arguments(message: bytes) -> None:
    """They are two pickles, because an upgrade can replace this file under a parent that sends only the first."""
    pickles = io.BytesIO(message)
    sys.path[:] = pickle.load(pickles)
    if pickles.tell() < len(message):
        sys.argv[:] = pickle.load(pickles)


def _close_in_child(*fds: int) -> None:
    """Close the pipes in a child that a call has forked. It would otherwise hide the death of this worker."""
    global _forked
    if not _forked:
        _forked = True
        for fd in fds:
            os.close(fd)


def _exit_with_parent(lifeline_fd: int) -> None:
    """Have this process group killed when the parent's end of the pipe closes.

    A thread could not do this while a call holds the GIL. Linux sends the signal itself; elsewhere a shell waits.
    """
    set_signal: int | None = getattr(fcntl, "F_SETSIG", None)
    if set_signal is None:
        stdin = [(os.POSIX_SPAWN_DUP2, lifeline_fd, 0)]
        os.posix_spawn("/bin/sh", ["sh", "-c", "read line; kill -s KILL 0"], {}, file_actions=stdin)
        return
    fcntl.fcntl(lifeline_fd, fcntl.F_SETOWN, -os.getpgrp())
    fcntl.fcntl(lifeline_fd, set_signal, signal.SIGKILL)
    fcntl.fcntl(lifeline_fd, fcntl.F_SETFL, fcntl.fcntl(lifeline_fd, fcntl.F_GETFL) | os.O_ASYNC)
    closed = select.poll()  # select() rejects descriptors above 1023
    closed.register(lifeline_fd, select.POLLIN)
    if closed.poll(0):
        os.killpg(0, signal.SIGKILL)


def _receive_message(fd: int) -> bytes:
    return _receive(fd, HEADER.unpack(_receive(fd, HEADER.size))[0])


def _receive(fd: int, size: int) -> bytes:
    found = bytearray()
    while len(found) < size:
        part = os.read(fd, min(size - len(found), 1 << 20))
        if not part:
            os.killpg(0, signal.SIGKILL)  # the parent is gone
        found += part
    return bytes(found)


def _send(fd: int, reply: bytes) -> None:
    left = memoryview(reply)
    while left:
        left = left[os.write(fd, left) :]


def _run_call(request: bytes) -> bytes:
    """Run a call and return a tag and pickle: `R` result, `E` exception and traceback, `F` type name and traceback."""
    try:
        module, qualname, packed = pickle.loads(request)
        place: object = import_module(module)
        for name in qualname.split("."):
            place = getattr(place, name)
        fn = cast("Callable[..., object]", place)
        args = pickle.loads(packed)  # What a module sets when it is imported belongs to the worker, not to this call.
        return b"R" + pickle.dumps(copy_context().run(_call, fn, args), pickle.HIGHEST_PROTOCOL)
    except BaseException as exc:  # noqa: ASYNC103 (there is no Trio in this process)
        if _forked:
            raise
        text = _traceback_text(exc)
        if isinstance(exc, Exception):
            try:
                packed = pickle.dumps((exc.with_traceback(None), text), pickle.HIGHEST_PROTOCOL)
                pickle.loads(packed)  # many exceptions pickle but fail to unpickle
            except Exception:
                pass
            else:
                return b"E" + packed  # noqa: ASYNC104
        return b"F" + pickle.dumps((type(exc).__qualname__, text), pickle.HIGHEST_PROTOCOL)  # noqa: ASYNC104


def _call(fn: Callable[..., object], args: tuple[object, ...]) -> object:
    if (decimal := sys.modules.get("decimal")) is not None:  # Programs change its context in place.
        decimal.setcontext(decimal.getcontext().copy())
    return fn(*args)


def _traceback_text(exc: BaseException) -> str:
    try:
        return "".join(traceback.format_exception(exc))
    except Exception:  # its class overrides `__getattr__` or `__bool__`
        return "".join(traceback.format_tb(exc.__traceback__)) + type(exc).__qualname__


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
