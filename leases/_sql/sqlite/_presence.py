"""A client's *presence*: a lock that shows the other processes of a machine that this client of a store is alive.

It is an open file description (OFD) lock on a random byte of the database file, far beyond its data. The kernel
releases it when the process dies, but not when the process is paused or closes another descriptor of the file. All
processes that share the store see it, also from other containers, and there is no lock file that could be deleted or
left behind. A copy of the file has no locks, which is correct: the clients of the original never write to it.
"""

import os
import re
from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress
from fcntl import F_RDLCK, F_WRLCK, fcntl
from typing import Final

from . import _descriptors
from ._descriptors import OFD_SETLK, byte_range, has_ofd_locks, is_blocked

# Releases share a file during an upgrade, so neither may change. The bytes lie between those that `_locks` uses.
_FIRST_BYTE: Final = 2**59
_ID: Final = re.compile(r"lock:([0-9a-f]{14})")


class PresenceLock:
    """A held lock. Other clients pass its `id` to `is_released`. Nothing here blocks."""

    def __init__(self, descriptor: int) -> None:
        number = os.urandom(7).hex()
        self.id: str = f"lock:{number}"
        self._descriptor: int = descriptor
        self._pid: int = os.getpid()
        fcntl(descriptor, OFD_SETLK, byte_range(F_RDLCK, _FIRST_BYTE + int(number, 16)))

    def is_peer(self, other: str) -> bool:
        """Return whether `other` is the id of another client's lock."""
        return other != self.id and _ID.fullmatch(other) is not None

    def is_released(self, other: str) -> bool:
        """Return whether the client with the lock `other` has certainly closed or died."""
        found = _ID.fullmatch(other)
        # A descriptor does not see its own locks, and a forked child has closed this one.
        if found is not None and other != self.id and os.getpid() == self._pid:
            with suppress(OSError):
                return not is_blocked(self._descriptor, byte_range(F_WRLCK, _FIRST_BYTE + int(found[1], 16)))
        return False


@contextmanager
def hold_presence_lock(path: str) -> Generator[PresenceLock | None]:
    """Hold a lock on a store's file during the block. Yields None if the platform or the file does not allow it."""
    pid, lock = os.getpid(), None

    def release(descriptor: int) -> None:
        if os.getpid() == pid:
            _descriptors.release(descriptor)

    with ExitStack() as stack:
        if has_ofd_locks():
            with suppress(OSError):
                descriptor = _descriptors.acquire(path)
                stack.callback(release, descriptor)
                lock = PresenceLock(descriptor)
        yield lock
