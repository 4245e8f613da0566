"""The interface and failure types of etcd transports.

A transport only sends an HTTP request to one endpoint; `RpcClient` handles retries and failover. It must report
accurately whether any bytes were sent, because that decides whether a write can be retried.
"""

from contextlib import AbstractAsyncContextManager
from typing import Final, Literal, Protocol

from .._errors import CallFailed, StoreError
lazy from .._net._endpoint import Endpoint
lazy from ._http import PooledConnection

CallKind = Literal["write", "commit", "read", "keepalive", "admin"]
"""The category of a request.

Each has its own concurrency limit, so a renewal never waits behind a put. A *commit* is a batched write. Only reads and
keepalives are always safe to retry.
"""

CONCURRENCY: Final[dict[CallKind, int]] = {"write": 16, "commit": 8, "read": 16, "keepalive": 8, "admin": 2}
"""The maximum calls of each kind in flight. Others wait."""

WATCH_PATH: Final = "/v3/watch"


def extra_headers(path: str) -> dict[str, str]:
    """Return the headers that a transport must add to a request.

    A member that is cut off from its cluster leaves a watch open and silent, unless the request requires a leader.
    """
    return {"Grpc-Metadata-hasleader": "true"} if path == WATCH_PATH else {}


class HttpStatusError(CallFailed):
    """A non-2xx response. `body` may be truncated."""

    def __init__(self, status: int, body: bytes) -> None:
        super().__init__(status)
        self.status = status
        self.body = body


class SentUnanswered(CallFailed):
    """The request was at least partly sent but got no complete response, so its outcome is unknown.

    `reused` is true if a pooled connection closed before any response byte, which does not imply an unhealthy endpoint.
    See `NotSent` for `error`.
    """

    def __init__(self, problem: str, *, reused: bool = False, error: StoreError | None = None) -> None:
        super().__init__(problem)
        self.problem = problem
        self.reused = reused
        self.error = error


class ResponseTooLarge(SentUnanswered):
    """The response exceeds `limit` bytes. Retrying does not help."""

    def __init__(self, limit: int) -> None:
        super().__init__(f"the response exceeds {limit} bytes")
        self.limit = limit


class Transport(Protocol):
    """An HTTP client for etcd endpoints.

    Requests raise only `HttpStatusError`, `NotSent`, `SentUnanswered` or `Cancelled`.

    `path` starts with `/v3/`, `token` is sent verbatim as the `Authorization` header, and `deadline` is a Trio time.
    """

    async def call(
        self, endpoint: Endpoint, path: str, body: bytes, *, kind: CallKind, token: str | None, deadline: float
    ) -> bytes:
        """POST `body` and return the 2xx response body. Cancellation is immediate and leaves the outcome unknown."""
        ...

    def stream(
        self, endpoint: Endpoint, path: str, body: bytes, *, token: str | None, deadline: float
    ) -> AbstractAsyncContextManager[PooledConnection]:
        """POST `body` on a dedicated connection and yield it, to `receive` the body of the response.

        `deadline` applies only to the headers. Leaving the block closes the connection.
        """
        ...

    async def reset(self, endpoint: Endpoint) -> None:
        """Stop reusing an endpoint's current connections. Requests in flight continue."""
        ...

    async def aclose(self) -> None:
        """Close all connections and stop all threads, failing requests in flight. This is idempotent."""
        ...
