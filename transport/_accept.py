"""Accepting connections: which errors are the connection's, which pass, which are the end of the listener."""

from __future__ import annotations

import errno
from typing import final

from lifecycle._util._backoff import backoff_delay

MAX_FAILURES = 64
"""Consecutive failures after which an unexpected error is fatal."""

MIN_RETRY_DELAY, MAX_RETRY_DELAY = 0.01, 1.0
"""Seconds before the next try; doubled at each failure in a row."""

# The connection that was to be accepted is broken, the listener is well (accept(2) on Linux passes them on).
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
# No later try can succeed.
_FATAL = frozenset((errno.EBADF, errno.EINVAL, errno.ENOTSOCK, errno.EFAULT))


@final
class AcceptPolicy:
    """Decides what follows an error of `accept`. Knows no clock and no socket."""

    __slots__ = ("failures",)

    def __init__(self) -> None:
        self.failures = 0

    def accepted(self) -> None:
        """A connection came."""
        self.failures = 0

    def failed(self, error: int | None) -> float | None:
        """An error came. Seconds to wait before the next try; None to give up."""
        if error in _CONNECTION_ERRORS:
            return 0.0
        self.failures += 1
        if error in _FATAL or (self.failures >= MAX_FAILURES and error not in _EXHAUSTED):
            return None
        return backoff_delay(self.failures, MIN_RETRY_DELAY, MAX_RETRY_DELAY)
