"""Translate libpq and server errors into store errors."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from leases import (
    CertificateRefused,
    LoginRefused,
    NotAStore,
    OutcomeUnknown,
    PermissionRefused,
    ServerError,
    StoreError,
    StoreFull,
    StoreUnavailable,
)

if TYPE_CHECKING:
    from ._url import PostgresUrl

# SQLSTATE codes and classes. Other errors, such as a cancellation or shutdown, can also strike after the commit.
_DISK_FULL: Final = "53100"
_NO_PRIVILEGE: Final = "42501"
_MISSING_OBJECT: Final = ("3F", "42P01", "42703", "42883")
_RETRYABLE: Final = ("25006", "40001", "40P01", "55P03")  # read-only, serialization, deadlock, lock timeout
_REJECTED: Final = ("22", "23", "42", "54", "P0")


class StatementFailed(Exception):
    """A statement did not succeed. `sqlstate` is empty if the connection was lost or the server ended the session."""

    def __init__(self, problem: str, sqlstate: str = "") -> None:
        super().__init__(" ".join(problem.split()).rstrip("."))
        self.sqlstate = sqlstate


def statement_error(url: PostgresUrl, operation: str, failure: StatementFailed, *, write_sent: bool) -> StoreError:
    """Return the error for a failed statement. It is `OutcomeUnknown` unless a write certainly had no effect."""
    code = failure.sqlstate
    problem = f"{failure} (SQLSTATE {code})" if code else str(failure)
    if code == _DISK_FULL:
        return StoreFull(url.uid, operation)
    if code == _NO_PRIVILEGE:
        return PermissionRefused(url.uid, url.user, f"{operation}: {failure}")
    if code.startswith(_MISSING_OBJECT):
        return NotAStore(url.uid, f"{problem}; check the database and its search_path")
    if code.startswith(_REJECTED):
        return ServerError(url.uid, operation, None, problem)
    return (OutcomeUnknown if write_sent and code not in _RETRYABLE else StoreUnavailable)(url.uid, operation, problem)


def connect_error(url: PostgresUrl, operation: str, problem: str) -> StoreError:
    """Classify a failed connection attempt by its message, because libpq provides no code for it."""
    problem = " ".join(problem.split()).rstrip(".")
    if re.search(r"certificate|private key file|does not support SSL|SSL error: .*alert", problem):
        return CertificateRefused(url.uid, problem)
    if re.search(r'authentication failed|no password supplied|pg_hba\.conf|role ".*" (does not|is not)', problem):
        return LoginRefused(url.uid, url.user, problem)
    if re.search(r'database ".*" does not exist', problem):
        return NotAStore(url.uid, f"{problem}; create it with CREATE DATABASE")
    return StoreUnavailable(url.uid, operation, problem)
