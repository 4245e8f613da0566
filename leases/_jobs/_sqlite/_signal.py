"""Wake the workers of other processes after a commit that gives them work, with Linux's inotify.

A writer opens the `-wal` file for reading and closes it. That touches no disk, and releases no lock, because SQLite
takes none on that file. The signal of `leases.sqlite._commit_signal` was rejected: each job would wake every process
that watches keys, including those of earlier releases, and each change of a key would cause a survey.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from leases.sqlite._commit_signal import open_inotify

if TYPE_CHECKING:
    from pathlib import Path

_IN_CLOSE_NOWRITE: Final = 0x10


def send_signal(path: Path) -> None:
    """Signal the workers of the open store at `path`."""
    with suppress(OSError):
        os.close(os.open(f"{path}-wal", os.O_RDONLY))


def open_receiver(path: Path) -> int:
    """Return a descriptor that a signal makes readable. Raises `OSError` if inotify is not available."""
    return open_inotify(bytes(path) + b"-wal", _IN_CLOSE_NOWRITE)


def take_signals(receiver: int) -> bool:
    """Return whether there was a signal since the last call."""
    try:
        return bool(os.read(receiver, 4096))
    except BlockingIOError:
        return False
