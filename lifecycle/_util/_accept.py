"""The retry policy for `accept` errors, shared by all listeners."""

import errno
from typing import final

from ._backoff import backoff_delay

MAX_FAILURES = 64
"""Consecutive failures after which an unexpected error is fatal."""

MIN_RETRY_DELAY, MAX_RETRY_DELAY = 0.01, 1.0
"""Bounds of the exponential backoff, in seconds."""

# Linux reports errors of the pending connection through accept(2). The listener is unaffected.
_CONNECTION_ERRORS = frozenset(
    getattr(errno, name)
    for name in (
        "ECONNABORTED", "EPROTO", "ENETDOWN", "ENOPROTOOPT", "EHOSTDOWN", "ENONET", "EHOSTUNREACH", "EOPNOTSUPP",
        "ENETUNREACH", "EPERM", "EINTR", "EAGAIN",
    )
    if hasattr(errno, name)
)  # fmt: skip
# These pass when connections close. Giving up would disconnect the existing clients too.
_EXHAUSTED = frozenset((errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM))
# Retrying cannot succeed.
_FATAL = frozenset((errno.EBADF, errno.EINVAL, errno.ENOTSOCK, errno.EFAULT))


@final
class AcceptPolicy:
    """A sans-I/O policy that decides whether and when to retry `accept`."""

    __slots__ = ("failures",)

    def __init__(self) -> None:
        self.failures = 0

    def accepted(self) -> None:
        """Reset the failure count."""
        self.failures = 0

    def failed(self, error: int | None) -> float | None:
        """Record an errno. Return the retry delay in seconds, or None if the error is fatal."""
        if error in _CONNECTION_ERRORS:
            return 0.0
        self.failures += 1
        if error in _FATAL or (self.failures >= MAX_FAILURES and error not in _EXHAUSTED):
            return None
        return backoff_delay(self.failures, MIN_RETRY_DELAY, MAX_RETRY_DELAY)
