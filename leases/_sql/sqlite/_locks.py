"""Locks that back up SQLite's own, which a process loses when it closes any descriptor of the file.

They are open file description (OFD) locks, mostly on the bytes that SQLite locks, so they also hold against programs
that know nothing of them. Those bytes and the layout of the `-shm` file are part of SQLite's file format.
Releases share a file during an upgrade, so the other offsets must not change either. A conflict raises
`BlockingIOError` instead of waiting.

After a process has lost its POSIX locks, two kinds of program are not locked out: one that creates the file at the same
moment, and one that opens the file and writes to it within a single commit of one entity state.
"""

import errno
import os
import time
import zlib
from contextlib import ExitStack, suppress
from fcntl import F_RDLCK, F_SETLK, F_UNLCK, F_WRLCK, fcntl
from sqlite3 import Connection, Error as SqliteError
from typing import Final

from . import _descriptors
from ._descriptors import OFD_SETLK, byte_range, is_blocked

# In the database file, every connection holds a read lock on 510 bytes. One that can lock them all exclusively deletes
# the log when it closes. Tenure unlocks the last byte, so a lock on that one reveals another program.
_SHARED_FIRST: Final = 0x40000002
_SHARED_LAST: Final = _SHARED_FIRST + 509
_EXCLUSIVE_RANGE: Final = (0x40000000, 512)  # start and length
_KEEP_LOG: Final = byte_range(F_RDLCK, _SHARED_FIRST)
_OTHER_PROGRAM: Final = byte_range(F_WRLCK, _SHARED_LAST)
_OPEN_OR_CLOSE: Final = _SHARED_LAST + 1  # not used by SQLite
# In the index of the log, `-shm`. A connection that finds the dead man's switch unlocked truncates the index.
_DEAD_MANS_SWITCH: Final = byte_range(F_RDLCK, 128)
_RELEASE_DEAD_MANS_SWITCH: Final = byte_range(F_UNLCK, 128)
_TENURE_WRITER: Final = byte_range(F_WRLCK, 119)  # not used by SQLite
_NO_WRITER: Final = byte_range(F_RDLCK, 120)
_END_WRITE: Final = byte_range(F_UNLCK, 119, 2)
# `_presence` uses the bytes of the database file from 2**59.
# In both, a lock beyond this offset tells which three files its holder uses.
_FINGERPRINTS: Final = 2**60

_VERSION_OFFSET: Final = 18
_WAL_VERSION: Final = b"\2"
_HEADER_BYTES: Final = 136  # of the index

_CLOSE_ATTEMPTS: Final = 200
_CLOSE_RETRY: Final = 0.005  # seconds


class FileLocks:
    """The locks of one connection. Raises `OSError` if the file cannot be opened for writing."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._file = _descriptors.acquire(path, os.O_CREAT)
        self._index: int | None = None
        self._has_log = False
        # A POSIX lock on a byte that nobody else uses. It is lost whenever SQLite's locks on the index are.
        self._sentinel = 2**32 + int.from_bytes(os.urandom(7))
        self._sentinel_test = byte_range(F_WRLCK, self._sentinel)
        self._was_lost = False
        self._header = b""

    def begin_open(self) -> bool:
        """Keep other connections from opening or closing, because either may rebuild or delete the log.

        Return False if one of them still uses a file that has since been deleted or replaced.
        """
        fcntl(self._file, OFD_SETLK, byte_range(F_WRLCK, _OPEN_OR_CLOSE))
        # Unless SQLite needs an exclusive lock to enable the log or to roll back, protect the log before it opens.
        if os.pread(self._file, 1, _VERSION_OFFSET) == _WAL_VERSION and not os.path.exists(self._path + "-journal"):
            self._has_log = True
            fcntl(self._file, OFD_SETLK, _KEEP_LOG)
        own = self._fingerprint()
        others = byte_range(F_WRLCK, _FINGERPRINTS, own - _FINGERPRINTS), byte_range(F_WRLCK, own + 1, 0)
        with ExitStack() as stack:
            files = [self._file]
            with suppress(FileNotFoundError, PermissionError):
                files.append(_descriptors.acquire(self._path + "-shm"))
                stack.callback(_descriptors.release, files[1])
            return not any(is_blocked(file, lock) for file in files for lock in others)

    def end_open(self, *, has_log: bool) -> None:
        """Keep the log and its index, which SQLite has opened, from being deleted or rebuilt."""
        self._has_log = has_log
        if has_log:
            fcntl(self._file, OFD_SETLK, _KEEP_LOG)
            fcntl(self._file, F_SETLK, byte_range(F_UNLCK, _SHARED_LAST))
            with suppress(PermissionError):  # SQLite then only reads.
                self._index = _descriptors.acquire(self._path + "-shm")
                fcntl(self._index, OFD_SETLK, _DEAD_MANS_SWITCH)
                fcntl(self._index, F_SETLK, byte_range(F_RDLCK, self._sentinel))
                for file in self._file, self._index:
                    fcntl(file, OFD_SETLK, byte_range(F_RDLCK, self._fingerprint()))
        fcntl(self._file, OFD_SETLK, byte_range(F_UNLCK, _OPEN_OR_CLOSE))

    def begin_close(self, connection: Connection) -> None:
        """If the file has no other user, let `connection` merge and delete the log under an OFD lock."""
        with suppress(OSError, SqliteError):  # The log then stays, which is safe.
            if self._has_log and self._lock_for_closing():
                self._take_exclusive_lock(connection)

    def end_close(self) -> None:
        """Release all locks."""
        if self._index is not None:
            fcntl(self._index, F_SETLK, byte_range(F_UNLCK, self._sentinel))
            _descriptors.release(self._index)
        _descriptors.release(self._file)

    def exclude_tenure_writers(self) -> None:
        """Keep other Tenure connections from writing until `end_write`."""
        if self._index is not None:
            fcntl(self._index, OFD_SETLK, _TENURE_WRITER)

    def has_tenure_writer(self) -> bool:
        """Return whether another Tenure connection is writing. This is only a hint, which takes one system call."""
        return self._index is not None and is_blocked(self._index, _TENURE_WRITER)

    def has_other_programs(self) -> bool:
        """Return whether the file is open in a program that ignores `exclude_tenure_writers`."""
        return is_blocked(self._file, _OTHER_PROGRAM)

    def before_begin(self) -> None:
        """Prepare for `exclude_all_writers` or `verify_read`."""
        if self._index is not None:
            # Without this evidence, a process that closes descriptors all the time would never finish a transaction.
            self._header = os.pread(self._index, _HEADER_BYTES, 0) if self._was_lost else b""

    def exclude_all_writers(self) -> None:
        """After BEGIN IMMEDIATE, keep other programs from writing too."""
        if self._index is not None:
            # An OFD lock would conflict with SQLite's exclusive lock, so that is first downgraded, which is atomic.
            fcntl(self._index, F_SETLK, _NO_WRITER)
            fcntl(self._index, OFD_SETLK, _NO_WRITER)
            self._verify(self._index, slice(0, 48))  # The header changes with every commit.

    def end_write(self) -> None:
        """Admit other writers."""
        if self._index is not None:
            fcntl(self._index, OFD_SETLK, _END_WRITE)

    def signal_commit(self) -> None:
        """Wake every `CommitListener` of the file."""
        if self._index is not None:
            with suppress(OSError):
                os.pread(self._index, 1, 0)

    def verify_read(self) -> None:
        """Raise if pages of the snapshot may have been overwritten, by a restart of the log or by a checkpoint."""
        if self._index is not None:
            self._verify(self._index, slice(32, 40), slice(128, 132))  # the salt, and nBackfillAttempted

    def _lock_for_closing(self) -> bool:
        """Wait up to a second until no other connection is opening or closing."""
        for _ in range(_CLOSE_ATTEMPTS):
            with suppress(BlockingIOError):
                fcntl(self._file, OFD_SETLK, byte_range(F_WRLCK, _OPEN_OR_CLOSE))
                return True
            time.sleep(_CLOSE_RETRY)
        return False

    def _take_exclusive_lock(self, connection: Connection) -> None:
        """Make SQLite take its exclusive lock before it closes, and replace that lock. Raises if the file is in use."""
        files = self._fingerprint()
        connection.execute("PRAGMA locking_mode = EXCLUSIVE")
        fcntl(self._file, OFD_SETLK, byte_range(F_UNLCK, _SHARED_FIRST))
        try:
            # Since 3.51, SQLite refuses the exclusive lock while it sees any lock but its own on the switch
            # (`test_the_last_store_to_close_leaves_one_file`).
            if self._index is not None:
                fcntl(self._index, OFD_SETLK, _RELEASE_DEAD_MANS_SWITCH)
            connection.execute("BEGIN IMMEDIATE")
            fcntl(self._file, F_SETLK, byte_range(F_UNLCK, *_EXCLUSIVE_RANGE))
            fcntl(self._file, OFD_SETLK, byte_range(F_WRLCK, *_EXCLUSIVE_RANGE))
            if self._fingerprint() != files:
                raise BlockingIOError(errno.EAGAIN, "another program has merged the log")
        except OSError, SqliteError:
            connection.execute("PRAGMA locking_mode = NORMAL")
            connection.rollback()
            fcntl(self._file, OFD_SETLK, _KEEP_LOG)
            if self._index is not None:
                fcntl(self._index, OFD_SETLK, _DEAD_MANS_SWITCH)
            raise

    def _fingerprint(self) -> int:
        inodes = [0, 0, 0]
        for position, suffix in enumerate(("", "-wal", "-shm")):
            with suppress(FileNotFoundError):
                inodes[position] = os.stat(self._path + suffix).st_ino
        return _FINGERPRINTS + 1 + zlib.crc32(b"%d %d %d" % tuple(inodes))

    def _verify(self, index: int, *fields: slice) -> None:
        """Raise unless SQLite's locks, or else these fields of the header, have lasted since `before_begin`."""
        if not is_blocked(index, self._sentinel_test):
            self._was_lost = True
            fcntl(index, F_SETLK, byte_range(F_RDLCK, self._sentinel))
            header = os.pread(index, _HEADER_BYTES, 0)
            if any(header[field] != self._header[field] for field in fields):
                problem = "this process released its locks by closing a descriptor of the -shm file; try again"
                raise BlockingIOError(errno.EAGAIN, problem)
