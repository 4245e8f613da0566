"""Translates Redis error replies and connection failures into the errors of `leases`."""

import re
from typing import Any

from coredis import exceptions as redis

from leases._errors import (
    LeasesError,
    LoginRefused,
    NotAStore,
    NotSent,
    PayloadsFull,
    PermissionRefused,
    RecordDamaged,
    ServerError,
    StoreBusy,
    StoreError,
    StoreSilent,
    StoreUnavailable,
)
from lifecycle._util._thread_limit import NO_THREAD, is_thread_limit

lazy from ._url import RedisUrl

WRONG_MODE = {
    b"cluster": "Redis Cluster is not supported; use a standalone Redis, optionally with Sentinel",
    b"sentinel": "it is a Sentinel; use 'redis+sentinel://host:port/service'",
}
"""The reason a server cannot store payloads, by the mode in its reply to HELLO."""

# coredis removes the code from the message of an error that has its own class.
_CODES = (
    (redis.AuthenticationError, "WRONGPASS"),
    (redis.AuthorizationError, "NOPERM"),
    (redis.BusyLoadingError, "LOADING"),
    (redis.ReadOnlyError, "READONLY"),
    (redis.RedisClusterError, "CLUSTER"),
    (redis.UnblockedError, "UNBLOCKED"),
    (redis.WrongTypeError, "WRONGTYPE"),
)
# Redis 6 nests the code in the message if the error comes from a script or from EXEC.
_CODE = re.compile(r"(?:^|@user_script: ?\d+: |because of: )-?([A-Z]{3,}) ")
_SCRIPT_DENIED = re.compile("The user executing the script can't|ACL failure in script")
_TRANSIENT = {
    "LOADING": "the server is still loading its data",
    "MASTERDOWN": "the server is a replica that has lost its primary",
    "MISCONF": "the server rejects writes because it cannot save to disk",
    "NOREPLICAS": "the server rejects writes because it has too few replicas",
    "READONLY": "the server is a read-only replica",
}


class RedisConnectFailed(Exception):
    """No connection could be opened, so nothing was sent. `__cause__` is the reason."""


class CommandUnconfirmed(Exception):
    """The command was sent, but the primary did not confirm it."""


class PrimaryChanged(CommandUnconfirmed):
    """The commands were answered with `replies`, but the server has been replaced and may discard their effects."""

    def __init__(self, replies: list[Any]) -> None:
        super().__init__("the primary changed during the call")
        self.replies = replies


def error_code(error: Exception) -> str:
    """Return the code of an error reply, such as "OOM", or an empty string."""
    for kind, code in _CODES:
        if isinstance(error, kind):
            return code
    if _SCRIPT_DENIED.search(str(error)):
        return "NOPERM"
    match = _CODE.search(str(error))
    return match[1] if match else ""


def is_from_replica(error: Exception) -> bool:
    """Return whether an error reply shows that the server is not the primary."""
    return error_code(error) in ("READONLY", "MASTERDOWN", "UNBLOCKED")


def reply_error(url: RedisUrl, operation: str, error: Exception, key: str = "") -> StoreError:
    """Return the public error for an error reply to a command on `key`."""
    user = None if url.credentials is None else url.credentials.user
    match error_code(error):
        case "WRONGPASS":
            return LoginRefused(url.uid, user, "the user name or password is missing or wrong")
        case "NOPERM":
            return PermissionRefused(url.uid, user, operation)
        case "CLUSTER":
            return NotAStore(str(url.endpoint), WRONG_MODE[b"cluster"])
        case "WRONGTYPE":
            return RecordDamaged(url.uid, key, "the key is not a hash")
        case "OOM":
            return PayloadsFull(url.uid, operation)
        case "BUSY":
            return StoreBusy(url.uid, operation)
        case "UNBLOCKED":
            return StoreSilent(url.uid, operation, "the primary was demoted before the write was replicated")
        case code if code in _TRANSIENT:
            return _unavailable(url, operation, _TRANSIENT[code])
        case _:
            return ServerError(url.uid, operation, None, str(error))


def connect_error(url: RedisUrl, operation: str, error: RedisConnectFailed) -> LeasesError:
    """Return the public error for a failure to connect or log in."""
    cause = error.__cause__
    while cause is not None:
        if isinstance(cause, LeasesError):
            return cause
        if isinstance(cause, NotSent):
            return cause.error or _unavailable(url, operation, cause.problem)
        if problem := _setup_problem(url, cause):
            return NotAStore(url.uid if url.sentinel else str(url.endpoint), problem)
        if isinstance(cause, (redis.ResponseError, redis.BusyLoadingError)):
            return reply_error(url, operation, cause)
        if is_thread_limit(cause):
            return _unavailable(url, operation, NO_THREAD)
        if "max number of clients" in str(cause):
            return _unavailable(url, operation, "the server has reached maxclients")
        cause = cause.__cause__ or cause.__context__
    hint = "" if url.tls else "; if the server uses TLS, write 'rediss' in the URL"
    return _unavailable(url, operation, f"no reply to the login{hint}")


def _setup_problem(url: RedisUrl, error: BaseException) -> str:
    """Describe a login failure that waiting will not fix; empty for any other."""
    message = str(error)
    if isinstance(error, redis.InvalidResponse):
        return "the server does not speak the Redis protocol"
    if isinstance(error, redis.UnknownCommandError):
        return WRONG_MODE[b"sentinel"] if "SELECT" in message else "the server is older than Redis 6"
    if "not allowed in cluster mode" in message:
        return WRONG_MODE[b"cluster"]
    if "DB index is out of range" in message:
        # Valkey also gives this reply in cluster mode.
        remedy = "check the URL and the server's `databases` setting, and that it is not a Redis Cluster node"
        return f"database {url.db} does not exist; {remedy}"
    return ""


def _unavailable(url: RedisUrl, operation: str, problem: str) -> StoreUnavailable:
    return StoreUnavailable(url.uid, operation, problem, () if url.sentinel else (str(url.endpoint),))
