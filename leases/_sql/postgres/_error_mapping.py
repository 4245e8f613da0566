"""Translate libpq and server errors into store errors."""

import re
from collections.abc import Sequence
from typing import Final

from leases._errors import (
    CertificateRefused,
    LeasesError,
    LoginRefused,
    NotAStore,
    OutcomeUnknown,
    PermissionRefused,
    ServerError,
    StoreError,
    StoreFull,
    StoreUnavailable,
    StoreUrlInvalid,
)

lazy from ._url import PostgresUrl

# SQLSTATE codes and classes. Other errors, such as a cancellation or shutdown, can also strike after the commit.
_DISK_FULL: Final = "53100"
_NO_PRIVILEGE: Final = "42501"
_MISSING_OBJECT: Final = ("3F", "42P01", "42703")
_REPAIRABLE: Final = ("42P10", "42704", "42883")  # the index for ON CONFLICT, a domain, a routine
_MISSING_INDEX: Final = "an index of the store is missing"  # from `tenure_state`
_DROPPED_TYPE: Final = "cache lookup failed for type"  # of a prepared statement, after a restore; never translated
_RETRYABLE: Final = ("25006", "40001", "40P01", "55P03")  # read-only, serialization, deadlock, lock timeout
_REJECTED: Final = ("22", "23", "42", "54", "P0")

REPAIR_ADVICE: Final = "unless a restore is running, run `tenure migrate URL` as the schema's owner"
READ_ONLY: Final = "the server is a standby or the database is read-only; connect to a primary that accepts writes"
NOT_POSTGRES: Final = "the program on this port is not PostgreSQL; check the host and port"

# Patterns for failed logins. SQLSTATE codes cover any language of the server. libpq and PgBouncer have only texts.
_TLS: Final = r"certificate|private key|not support SSL|SSL error: .*alert|SSL required"
_LOGIN: Final = r'\b28[0P]0\d:|authentication failed|no password supplied|pg_hba\.conf|role "" (does not|is not)'
_OPTION: Final = (
    r"\b(22023|42601|42704|55P02):|invalid .*value|connection option|unsupported startup parameter|setsockopt|"
    r"service file|definition of service|could not parse network address"
)
_OUTAGE: Final = (
    r"\b(40|53|57|58|XX)\w{3}:|Is the server running|timed out|timeout|cannot resolve|could not translate host name|"
    r"closed|crashed|SYSCALL|unexpected eof|could not (send|receive|fork|create socket)|error response during SSL|"
    r"too many|no more connections|database system is|shutting down|cannot connect to server|login has been failing|"
    r"does not allow connections|is disabled"
)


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
    if code in _REPAIRABLE or problem.startswith(_DROPPED_TYPE):
        return NotAStore(url.uid, f"{problem}; an index or routine is missing; {REPAIR_ADVICE}")
    if problem.startswith(_MISSING_INDEX):
        problem = f"{problem}; {REPAIR_ADVICE}"
    if code.startswith(_MISSING_OBJECT):
        return NotAStore(url.uid, f"{problem}; check the database, its search_path and USAGE on the schema")
    if code.startswith(_REJECTED):
        return ServerError(url.uid, operation, None, problem)
    return (OutcomeUnknown if write_sent and code not in _RETRYABLE else StoreUnavailable)(url.uid, operation, problem)


def connect_error(url: PostgresUrl, operation: str, problems: Sequence[Sequence[str]], *, is_open: bool) -> LeasesError:
    """Return the error for failed connection attempts. `problems` has those of each server, by address.

    Until a store `is_open`, whatever is not known to be an outage is a mistake in its setup. Afterward it is the
    reverse, and a mistake counts only if no server is merely down, so that a failover is retried.
    """
    mistakes = [
        next(filter(None, (_mistake(url, problem, is_open=is_open) for problem in server)), None) for server in problems
    ]
    found = [mistake for mistake, server in zip(mistakes, problems, strict=True) if mistake and READ_ONLY not in server]
    if found and (all(mistakes) or not is_open):
        return found[0]
    if not is_open and all(mistakes):  # A standby beside a server that is down may be about to be promoted.
        return NotAStore(url.uid, READ_ONLY)
    return StoreUnavailable(url.uid, operation, "; ".join(problem for server in problems for problem in server))


def _mistake(url: PostgresUrl, problem: str, *, is_open: bool) -> LeasesError | None:
    text = re.sub(r'"[^"]*"', '""', problem)  # Names could match any pattern.
    if re.search(_TLS, text):
        return CertificateRefused(url.uid, problem)
    if re.search(_LOGIN, text):
        return LoginRefused(url.uid, url.user, problem)
    if re.search(r"\b42501:|permission denied (for|to)", text):
        return PermissionRefused(url.uid, url.user, problem)
    if re.search(r'\b3D000:|database "" does not exist', text):
        return NotAStore(url.uid, f"{problem}; create it with CREATE DATABASE")
    if is_open:
        return None
    if re.search(_OPTION, text):
        return StoreUrlInvalid(url.uid, problem)
    if "no such database" in text:
        return NotAStore(url.uid, f"{problem}; add it to the pooler's configuration")
    if re.search(r"no such user|login rejected|not allowed|channel binding|authentication method", text):
        return LoginRefused(url.uid, url.user, problem)
    if re.search(r"invalid response to|expected authentication request", text):
        return NotAStore(url.uid, f"{problem}; {NOT_POSTGRES}")
    return None if re.search(_OUTAGE, text) else NotAStore(url.uid, problem)
