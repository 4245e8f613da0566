"""Wake the worker threads of other processes after a commit, with Linux's inotify.

A writer reads one byte of the `-shm` file, which SQLite itself only maps, and listeners wait for that access. This
needs no other file. Watching the write-ahead log was rejected, because it changes before the commit is visible. The
signal is only a hint: listeners still poll.
"""

import os
import select
import sys
from contextlib import ExitStack, suppress
from typing import Final

_IN_ACCESS: Final = 1


def open_inotify(path: bytes, events: int) -> int:
    """Return a nonblocking inotify descriptor for one file. Raises `OSError` if that is unsupported or at a limit."""
    if sys.platform != "linux":
        raise OSError(f"inotify is not available on {sys.platform}")
    try:
        import ctypes  # noqa: PLC0415 (it may be missing)
    except ImportError as error:
        raise OSError("this build of Python has no ctypes") from error
    libc = ctypes.CDLL(None, use_errno=True)
    descriptor: int = libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
    if descriptor < 0 or libc.inotify_add_watch(descriptor, path, events) < 0:
        code = ctypes.get_errno()
        if descriptor >= 0:
            os.close(descriptor)
        raise OSError(code, os.strerror(code))
    return descriptor


class CommitListener:
    """Waits for the signal on one file. Raises `OSError` if inotify is unsupported or has reached a limit."""

    def __init__(self, index_path: bytes) -> None:
        with ExitStack() as self._stack:
            self._events: int = open_inotify(index_path, _IN_ACCESS)
            self._stack.callback(os.close, self._events)
            self._interrupts: int = os.eventfd(0, os.O_NONBLOCK | os.O_CLOEXEC)
            self._stack.callback(os.close, self._interrupts)
            self._poll = select.poll()
            for descriptor in self._interrupts, self._events:
                self._poll.register(descriptor, select.POLLIN)
            self._stack = self._stack.pop_all()

    def wait(self, timeout: float) -> None:
        """Block for up to `timeout` seconds, unless there was a commit or an `interrupt` since the last call."""
        for descriptor, _ in self._poll.poll(timeout * 1000):
            with suppress(BlockingIOError):
                os.read(descriptor, 4096)

    def interrupt(self) -> None:
        """End the current or the next `wait`. Thread-safe."""
        os.eventfd_write(self._interrupts, 1)

    def close(self) -> None:
        """Release its descriptors."""
        self._stack.close()
