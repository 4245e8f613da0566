"""The file in which the processes that share a SQLite store coordinate ownership."""

from __future__ import annotations

import os
import stat
import threading
from contextlib import suppress
from typing import Final

from actors.entities._stores._common import OWNERS_SUFFIX

# Closing any descriptor of a file releases the process's POSIX locks on it, so no other store in this process may open
# the new file until its creator has closed it.
_CREATING: Final = threading.Lock()


def prepare_owners_file(database: str) -> None:
    """Create the file if it is missing, and restrict it to the users who can write `database`. Blocks.

    It holds the link token, which lets its reader send messages to entities. Raises `OSError`.
    """
    path, original = database + OWNERS_SUFFIX, os.stat(database)
    with _CREATING, suppress(FileExistsError):
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        try:
            with suppress(OSError):  # The file then stays private to this user.
                os.fchown(descriptor, original.st_uid if os.geteuid() == 0 else -1, original.st_gid)
                os.fchmod(descriptor, _allowed_mode(original, original.st_gid))
        finally:
            os.close(descriptor)
    # SQLite gives a new log the permissions of its database, but a restored or copied file may have any.
    for existing in path, f"{path}-wal", f"{path}-shm":
        with suppress(FileNotFoundError):
            found = os.stat(existing)
            allowed = _allowed_mode(original, found.st_gid)
            if found.st_mode & 0o066 & ~allowed:
                os.chmod(existing, found.st_mode & allowed)


def _allowed_mode(database: os.stat_result, group: int) -> int:
    if database.st_mode & stat.S_IWOTH:
        return 0o666
    return 0o660 if database.st_mode & stat.S_IWGRP and group == database.st_gid else 0o600
