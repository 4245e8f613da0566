"""What a thread does: calls by etcd3-py, over one connection.

Importing this module imports etcd3-py, which takes a while. Only its client is used, for calls of bytes, and the
`requests` session of that client is given a connection that is there already. So nothing is sent twice, what has left
is known, and neither the environment nor a redirect leads elsewhere.

This is the only module that uses private names of etcd3-py (see `_Client`), which is why its version is pinned.
"""

from __future__ import annotations

import http.client
import io
import ssl
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, cast

import requests
import requests.adapters
from etcd3 import Client  # type: ignore[import-untyped]  # pyright: ignore[reportMissingTypeStubs]
from requests.structures import CaseInsensitiveDict

from .._errors import NotAStore
from .._net._errors import CallFailed, NotSent
from ._http import ERROR_LIMIT, certificate_refusal
from ._protocol import AnswerTooLarge, SentUnanswered

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable, Generator

    from .._net._endpoint import Endpoint

_HTTP = b"HTTP/"
_PIECE = 64 << 10
_PREFIX = "/v3"
_FAILURES = (OSError, http.client.HTTPException, ValueError)  # those of requests and of TLS are OSErrors


class Session:
    """etcd3-py with one connection, whose socket blocks. One thread at a time may use it; it waits for nothing but that
    socket, and no longer once the connection is shut down.

    `sent` says whether bytes of the present call may have left, `reusable` whether another may follow it.
    """

    def __init__(self, sock: socket.socket, endpoint: Endpoint, answer_limit: int) -> None:
        self._wire: _Wire = _Wire(sock)
        self._connection: http.client.HTTPConnection = http.client.HTTPConnection(endpoint.host, endpoint.port)
        self._connection.auto_open = 0
        self._connection.sock = self._wire
        self._client: _Client = _Client(endpoint, _Adapter(self._connection))
        self._endpoint: Endpoint = endpoint
        self._limit: int = answer_limit
        self._endless: http.client.HTTPResponse | None = None
        self._piece: bytes | CallFailed | None = None  # of that answer, read and not taken
        self._calls: int = 0
        self.reusable: bool = True

    @property
    def sent(self) -> bool:
        return self._wire.sent

    def begin(self) -> None:
        """Another call follows, of which nothing has left."""
        self._wire.begin()
        self.reusable = False

    def secure(self, context: ssl.SSLContext) -> None:
        """Make the TLS handshake. Raises OSError, of which ssl.SSLError is one."""
        self._wire.socket = context.wrap_socket(self._wire.socket, server_hostname=self._endpoint.host)

    def call(self, path: str, body: bytes, token: str | None) -> tuple[int, bytes]:
        """Make a call; the status and the body of its answer. That of an error is cut at its limit. Raises NotSent,
        SentUnanswered."""
        with self._failures():
            answer = self._ask(path, body, token)
            good = 200 <= answer.status < 300
            limit = self._limit if good else ERROR_LIMIT
            found = answer.read(limit + 1)
            if len(found) > limit:
                if good:
                    raise AnswerTooLarge(limit)
                return answer.status, found[:limit]
            if answer.length:
                raise http.client.IncompleteRead(found)
            self._calls += 1
            self.reusable = self._connection.sock is not None and self._wire.idle()
            return answer.status, found

    def open(self, path: str, body: bytes, token: str | None) -> tuple[int, bytes]:
        """The same if the answer has no end: `read` gives the body of a good one."""
        with self._failures():
            answer = self._ask(path, body, token)
            if 200 <= answer.status < 300:
                self._endless = answer
                return answer.status, b""
            return answer.status, answer.read(ERROR_LIMIT)

    def read(self) -> None:
        """Have the next piece of that body ready for `take`. One that nobody took is ready already."""
        if self._piece is None and self._endless is not None:
            try:
                with self._failures():
                    piece = self._endless.read1(_PIECE)
                    if not piece and self._endless.length:
                        raise http.client.IncompleteRead(piece)
                    self._piece = piece
            except CallFailed as failure:
                self._piece = failure

    def take(self) -> bytes:
        """What `read` has found, empty at the end. Raises SentUnanswered if the connection ended before, each time."""
        piece = self._piece
        if isinstance(piece, CallFailed):
            raise piece
        self._piece = None
        return piece or b""

    def close(self) -> None:
        """Close the socket. Only when no thread uses it."""
        self._wire.socket.close()

    def _ask(self, path: str, body: bytes, token: str | None) -> http.client.HTTPResponse:
        """Make a call, up to the head of its answer."""
        self._client.token = token
        method = path.removeprefix(_PREFIX)
        call_rpc: Callable[..., requests.Response] = cast("Any", self._client).call_rpc
        answer: http.client.HTTPResponse = call_rpc(method, body or b"{}", stream=True, raw=True).raw
        if answer.status < 200 or self._wire.ended:  # to http.client these are answers; the second was cut in its head
            raise http.client.BadStatusLine("")
        return answer

    @contextmanager
    def _failures(self) -> Generator[None]:
        try:
            yield
        except _FAILURES as error:
            raise self._failure(error) from (error if self.sent else None)  # before that it may show the token

    def _failure(self, error: Exception) -> CallFailed:
        """What an exception means for the call."""
        opening = self._wire.opening
        if not self.sent:
            return NotSent("the path or token contains characters that are invalid in HTTP")
        if not self._calls and (refusal := certificate_refusal(self._endpoint, error)) is not None:
            return refusal
        if not self._calls and not opening.startswith(_HTTP[: len(opening)]):
            no_store = NotAStore(str(self._endpoint), "the server does not speak HTTP/1.1")
            return SentUnanswered(no_store.problem, error=no_store)
        if self._wire.ended or isinstance(error, OSError):
            problem = f"the connection was closed {'in the middle of' if opening else 'before'} the response"
        else:
            problem = "the response is not valid HTTP"
        return SentUnanswered(problem, reused=self._calls > 0 and not opening)


class _Client(Client):  # type: ignore[misc]
    """That of etcd3-py, but it asks no server for its version, and takes no answer for an error."""

    def __init__(self, endpoint: Endpoint, adapter: requests.adapters.BaseAdapter) -> None:
        host = endpoint.authority.rpartition(":")[0]  # an IPv6 address in brackets
        scheme = "https" if endpoint.tls else "http"
        super().__init__(host, endpoint.port, scheme)  # pyright: ignore[reportUnknownMemberType]
        self.user_agent = None  # that goes into a header of another name
        self._session.trust_env = False
        self._session.headers = CaseInsensitiveDict({"User-Agent": "tenure", "Content-Type": "application/json"})
        self._session.adapters.clear()
        self._session.mount("http", adapter)

    def _retrieve_version(self) -> None: ...

    def _verify_version(self) -> None: ...

    def _get_prefix(self) -> None:
        self.api_prefix = _PREFIX

    @staticmethod
    def _raise_for_status(resp: requests.Response) -> None: ...


class _Adapter(requests.adapters.BaseAdapter):
    """Has a `requests` session use one connection. The session sees no headers of answers, which could redirect it or
    set cookies."""

    def __init__(self, connection: http.client.HTTPConnection) -> None:
        super().__init__()
        self._connection: http.client.HTTPConnection = connection

    def send(self, request: Any, *args: Any, **options: Any) -> requests.Response:
        self._connection.request(request.method, request.path_url, request.body, request.headers)
        response = requests.Response()
        response.raw = self._connection.getresponse()
        response.status_code = response.raw.status
        return response

    def close(self) -> None: ...


class _Wire(io.RawIOBase):
    """A socket as `http.client` wants it: something that takes calls, and a file that answers are read from. A call
    leaves in one piece, when its answer is read.

    `opening` are the first bytes of the answer; `ended` says that nothing more will come.
    """

    def __init__(self, sock: socket.socket) -> None:
        super().__init__()
        self.socket: socket.socket = sock
        self.sent: bool = False
        self.opening: bytes = b""
        self.ended: bool = False
        self._unsent: bytes = b""
        self._asking: bool = True
        self._file: _File = _File(self)

    def begin(self) -> None:
        """Nothing of the next call has left, or was answered."""
        self.sent = False
        self.opening = b""

    def idle(self) -> bool:
        """Whether nothing came after the answer."""
        self._asking = False
        try:
            return not self._file.peek()
        finally:
            self._asking = True

    def sendall(self, data: bytes) -> None:
        self._unsent += data

    def makefile(self, mode: str) -> io.BufferedReader:
        return self._file

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int | None:
        if not self._asking:
            return None
        if self._unsent:
            unsent, self._unsent = self._unsent, b""
            self.sent = True
            self.socket.sendall(unsent)
        count = self.socket.recv_into(buffer)
        self.ended = not count
        if len(self.opening) < len(_HTTP):
            self.opening += bytes(buffer[: min(count, len(_HTTP))])
        return count

    def close(self) -> None:
        """Nothing: `http.client` would close it with each answer."""


class _File(io.BufferedReader):
    def close(self) -> None:
        """Nothing, for the same reason."""
