"""This process's own descriptors of a store's files, and open file description (OFD) locks on them.

Closing a descriptor releases every POSIX lock that the process has on the file, including SQLite's. A descriptor is
therefore closed only when its file has no locks, and is kept for reuse until then.
"""

import fcntl
import os
import stat
import struct
import sys
import threading
from contextlib import suppress
from typing import Final

from lifecycle._util._fork import hold_during_fork

_FLOCK: Final = struct.Struct("hhqqi0q")  # Linux: type, whence, start, length, pid
OFD_GETLK: Final[int] = getattr(fcntl, "F_OFD_GETLK", -1)
OFD_SETLK: Final[int] = getattr(fcntl, "F_OFD_SETLK", -1)

_MODE: Final = 0o640
"""The permissions of a new database file. SQLite copies them to its other files. The group can read, so that
`chmod g+w` shares the store."""

_in_use: Final[set[int]] = set()
_idle: Final[set[int]] = set()
_mutex: Final = threading.Lock()


def byte_range(lock_type: int, start: int, length: int = 1) -> bytes:
    """Return the argument of a locking `fcntl` call. A length of 0 means all remaining bytes."""
    return _FLOCK.pack(lock_type, os.SEEK_SET, start, length, 0)


_UNLOCKED: Final = byte_range(fcntl.F_UNLCK, 0, 0)
_NO_CONFLICT: Final = _UNLOCKED[:2]  # the type field


def has_ofd_locks() -> bool:
    """Return whether the kernel supports OFD locks."""
    if sys.platform == "linux" and hasattr(fcntl, "F_OFD_SETLK"):
        with suppress(OSError), open(os.devnull, "rb") as file:
            return not is_blocked(file.fileno(), byte_range(fcntl.F_RDLCK, 0))
    return False


def is_blocked(descriptor: int, lock: bytes) -> bool:
    """Return whether a POSIX lock of any process, or an OFD lock of another descriptor, conflicts with `lock`."""
    return fcntl.fcntl(descriptor, OFD_GETLK, lock)[:2] != _NO_CONFLICT


def create(path: str) -> None:
    """Create a missing file, which SQLite would make readable for all users. Opening it reports any error."""
    # The mutex keeps other threads from locking the new file before this descriptor is closed.
    with _mutex, suppress(OSError):
        is_shared = os.stat(os.path.dirname(path)).st_mode & stat.S_ISGID
        os.close(os.open(path, os.O_RDONLY | os.O_CREAT | os.O_EXCL, _MODE | (stat.S_IWGRP if is_shared else 0)))


def acquire(path: str, flags: int = 0) -> int:
    """Return a writable descriptor for the caller's exclusive use."""
    with _mutex:
        descriptor = next((idle for idle in _idle if _refers_to(idle, path)), None)
        if descriptor is None:
            descriptor = os.open(path, os.O_RDWR | flags, _MODE)
            if descriptor <= 2:  # Output to a closed standard stream would overwrite the file.
                with open(descriptor, "rb"):
                    descriptor = fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, 3)
        _idle.discard(descriptor)
        _in_use.add(descriptor)
        return descriptor


def release(descriptor: int) -> None:
    """Release the OFD locks of a descriptor, and close all unused descriptors for which that is safe."""
    fcntl.fcntl(descriptor, OFD_SETLK, _UNLOCKED)
    with _mutex:
        _in_use.remove(descriptor)
        _idle.add(descriptor)
        for idle in [*_idle]:
            if not is_blocked(idle, byte_range(fcntl.F_WRLCK, 0, 0)):
                _idle.remove(idle)
                os.close(idle)


def _refers_to(descriptor: int, path: str) -> bool:
    return os.path.exists(path) and os.path.samestat(os.fstat(descriptor), os.stat(path))


def _close_in_child() -> None:
    """A child shares the OFD locks of its parent, and would keep them after the parent's death."""
    for descriptors in _in_use, _idle:
        while descriptors:
            with suppress(OSError):
                os.close(descriptors.pop())


hold_during_fork(_mutex.acquire, _mutex.release)
os.register_at_fork(after_in_child=_close_in_child)
