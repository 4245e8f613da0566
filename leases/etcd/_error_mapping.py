"""Translation of etcd errors to `leases` exceptions.

Several errors share a gRPC code, so they are matched by message, as in etcd's own client (api/v3rpc/rpctypes/error.go).
"""

import msgspec

from .._errors import (
    Compacted,
    LeasesError,
    LoginRefused,
    NotAStore,
    OutcomeUnknown,
    PermissionRefused,
    RevisionNotReached,
    ServerError,
    StoreBusy,
    StoreFull,
    StoreUnavailable,
)

NOT_FOUND = 5
"""The gRPC code for a missing lease."""

EXISTS = 9
"""The gRPC code for a duplicate lease ID, or for a login while authentication is disabled."""

_NOT_REACHED = "etcdserver: mvcc: required revision is a future revision"
_NO_SPACE = "etcdserver: mvcc: database space exceeded"
_TOO_MANY = "etcdserver: too many requests"
_LEARNER = "etcdserver: rpc not supported for learner"  # Code 14 through 3.5, and code 9 since 3.6.
_STALE_JWT = "auth: revision in header is old"  # 3.4.16 and 3.5.1 send this, with code 2, after any user or role change
_LOGIN = frozenset(
    {
        "etcdserver: user name is empty",
        "etcdserver: revision of auth store is old",
        "etcdserver: authentication failed, invalid user ID or password",
    }
)

_INVALID, _FORBIDDEN, _EXHAUSTED, _NOT_LOGGED_IN = 3, 7, 8, 16
_OUT_OF_RANGE = 11  # A compacted or future revision.
_UNAVAILABLE = frozenset({1, 4, 14})  # Member shutting down, deadline exceeded, no leader or quorum.
_NO_EFFECT = frozenset({_INVALID, NOT_FOUND, EXISTS, _OUT_OF_RANGE, _EXHAUSTED, 12})
"""Codes that guarantee no effect. After any other, a write may have been applied."""


class _NestedError(msgspec.Struct):
    code: int | None = None
    grpc_code: int | None = None
    message: str = ""


class _ErrorBody(msgspec.Struct):
    """An error body. Through etcd 3.5, `error` is a string, or an object for streaming calls; 3.6 omits it."""

    code: int | None = None
    message: str = ""
    error: str | _NestedError = ""


_BODY = msgspec.json.Decoder(_ErrorBody)


def error_of(status: int, body: bytes, *, store: str, operation: str, user: str | None, write: bool) -> LeasesError:
    """Return the exception for a non-2xx response. `write` is true if the request could have had an effect.

    Errors about a specific lease or revision are returned as `ServerError` for the caller to refine.
    """
    code, message = _parse_error(body)
    if code is None:
        return _non_etcd_error(status, store, operation, write=write)
    if code == _NOT_LOGGED_IN or (code == _INVALID and message in _LOGIN) or message == _STALE_JWT:
        return LoginRefused(store, user, _strip_prefix(message))
    if code == _FORBIDDEN:
        return PermissionRefused(store, user, operation)
    if code == _EXHAUSTED and message == _NO_SPACE:
        return StoreFull(store, operation)
    if code == _EXHAUSTED and message == _TOO_MANY:
        return StoreBusy(store, operation)
    if message == _LEARNER:
        return StoreUnavailable(store, operation, _strip_prefix(message))
    if write and code not in _NO_EFFECT:
        return OutcomeUnknown(store, operation, _strip_prefix(message))
    if code in _UNAVAILABLE:
        return StoreUnavailable(store, operation, _strip_prefix(message))
    return ServerError(store, operation, code, message)


def out_of_range(error: ServerError, revision: int) -> Compacted | RevisionNotReached | ServerError:
    """Convert an out-of-range error to Compacted or RevisionNotReached. Other errors are returned unchanged."""
    if error.code != _OUT_OF_RANGE:
        return error
    if error.message == _NOT_REACHED:
        return RevisionNotReached(error.store, revision)
    return Compacted(error.store, revision, 0)


def _parse_error(body: bytes) -> tuple[int | None, str]:
    try:
        found = _BODY.decode(body)
    except msgspec.MsgspecError:
        return None, ""
    if isinstance(found.error, _NestedError):
        inner = found.error
        return inner.code if inner.grpc_code is None else inner.grpc_code, inner.message
    return found.code, found.message or found.error


def _non_etcd_error(status: int, store: str, operation: str, *, write: bool) -> LeasesError:
    """Return the error for a response that came from a proxy or another program instead of etcd."""
    problem = f"HTTP status {status} without an etcd error body"
    if status < 500 and status != 429:
        hint = "; the server may be an etcd before 3.4 or have its JSON gateway disabled" if status == 404 else ""
        return NotAStore(store, problem + hint)
    return OutcomeUnknown(store, operation, problem) if write else StoreUnavailable(store, operation, problem)


def _strip_prefix(message: str) -> str:
    return message.removeprefix("etcdserver: ") or "no reason was given"
