"""Translate SQLite and operating system errors into store errors."""

import sqlite3
from copy import copy
from typing import Final

from leases._errors import LeasesError, NotAStore, OutcomeUnknown, ServerError, StoreFull, StoreUnavailable

_NOT_WRITABLE: Final = (sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_PERM)


def is_locked(error: Exception) -> bool:
    """Return whether another connection holds a lock, so that a retry can succeed."""
    return isinstance(error, BlockingIOError) or _code(error) in (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_PROTOCOL)


def is_corrupt(error: Exception) -> bool:
    """Return whether the file is not a valid database, or its write-ahead log was truncated."""
    if getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_IOERR_SHORT_READ:
        return True
    return _code(error) in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)


def is_full(error: Exception) -> bool:
    """Return whether a file could not grow. The transaction was not committed."""
    return _code(error) == sqlite3.SQLITE_FULL


def store_error(error: Exception, uid: str, operation: str, *, committing: bool = False) -> LeasesError:
    """Return a new exception for one caller. `committing` means that COMMIT failed, so the write may be on disk."""
    if isinstance(error, LeasesError):
        return copy(error)
    problem = f"{error} ({getattr(error, 'sqlite_errorname', type(error).__name__)})"
    mapped: LeasesError
    if is_full(error):
        mapped = StoreFull(uid, operation)
    elif is_corrupt(error):
        mapped = NotAStore(uid, f"{problem}; check the path, or restore the file from a backup")
    elif problem.startswith("no such index"):
        mapped = StoreUnavailable(uid, operation, f"{problem}; run `tenure migrate URL` to create it")
    elif committing:
        mapped = OutcomeUnknown(uid, operation, problem)
    elif isinstance(error, PermissionError) or _code(error) in _NOT_WRITABLE:
        mapped = StoreUnavailable(uid, operation, f"{problem}; the file and its directory must be writable")
    elif _code(error) == sqlite3.SQLITE_IOERR:
        mapped = StoreUnavailable(uid, operation, f"{problem}; check the disk, its free space and any quota")
    elif isinstance(error, OSError) or is_locked(error):
        mapped = StoreUnavailable(uid, operation, problem)
    else:
        mapped = ServerError(uid, operation, None, problem)
    mapped.__cause__ = error
    return mapped


def _code(error: Exception) -> int:
    return getattr(error, "sqlite_errorcode", 0) & 0xFF
