"""What carries calls to an etcd: the protocol of a transport, and the ways in which a call may fail.

A transport knows nothing of etcd but HTTP: it sends a body to a path of one endpoint and gives back the body of the
answer. It repeats nothing and chooses nothing; `RpcClient` does. What it must tell exactly is whether bytes of a call
have left, since only that decides whether a write may be repeated.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, Protocol

from .._net._errors import CallFailed

if TYPE_CHECKING:
    from contextlib import AbstractAsyncContextManager

    from .._errors import StoreError
    from .._net._endpoint import Endpoint

CallKind = Literal["write", "commit", "read", "keepalive", "admin"]
"""The class of a call. Each has its own limit of calls at a time, so that a renewal never waits behind a put. A
*commit* is a write in which others are gathered. Reads and keepalives may be repeated, the others only if they had no
effect."""


class HttpAnswer(CallFailed):
    """The endpoint answered with a status that is no 2xx. `body` is all of its answer, as far as the limit goes."""

    def __init__(self, status: int, body: bytes) -> None:
        super().__init__(status)
        self.status = status
        self.body = body


class SentUnanswered(CallFailed):
    """Bytes of the call have left, and no whole answer came: it was done, was not, or is done later.

    `reused` is True if the connection had carried calls before and ended without a byte of an answer, as one does that
    the server closed meanwhile: it says little about the endpoint. `error` as with `NotSent`, for calls that may be
    repeated: what answered is no store, or its answer is over the limit.
    """

    def __init__(self, problem: str, *, reused: bool = False, error: StoreError | None = None) -> None:
        super().__init__(problem)
        self.problem = problem
        self.reused = reused
        self.error = error


class AnswerTooLarge(SentUnanswered):
    """The answer is over the limit, in bytes. Asking again gives the same."""

    def __init__(self, limit: int) -> None:
        super().__init__(f"the response exceeds {limit} bytes")
        self.limit = limit


class Chunks(Protocol):
    """The body of an answer that has no end of its own."""

    async def receive(self) -> bytes:
        """The next bytes, empty at the end of the body. Raises SentUnanswered if the connection ended before. A
        checkpoint; cancellation loses nothing if it is called again."""
        ...


class Transport(Protocol):
    """Calls to one endpoint. Both of its methods raise HttpAnswer, NotSent and SentUnanswered, and nothing else but
    Cancelled. `path` begins with `/v3/`; `kind` is the class of the call; `token` goes into the `Authorization` header
    as it is; `deadline` is a time of `trio.current_time`, by which the call has failed if it was not answered."""

    async def call(
        self, endpoint: Endpoint, path: str, body: bytes, *, kind: CallKind, token: str | None, deadline: float
    ) -> bytes:
        """POST a body; the whole body of a 2xx answer. A checkpoint. Cancellation ends the call at once, and leaves
        open whether it was done."""
        ...

    def stream(
        self, endpoint: Endpoint, path: str, body: bytes, *, token: str | None, deadline: float
    ) -> AbstractAsyncContextManager[Chunks]:
        """POST a body on a connection of its own; entered when the head of a 2xx answer is there, until `deadline`.
        After that there is no limit. Leaving the block closes the connection at once."""
        ...

    async def reset(self, endpoint: Endpoint) -> None:
        """Use none of the connections to an endpoint for another call: what came over one of them was not what was
        asked for. Calls under way go on."""
        ...

    async def aclose(self) -> None:
        """Close all connections, and end all threads. Calls under way fail. May be repeated."""
        ...
