"""The HTTP request that opens a WebSocket, and the responses to it. Sans-I/O."""

import re
from collections.abc import Iterable, Iterator, Mapping
from http import HTTPStatus
from typing import Final, final

import attrs
import h11
from wsproto.utilities import generate_accept_token

MAX_REQUEST: Final = 16384
"""The bytes of the request line and the headers."""

VERSION: Final = "13"

_KEY: Final = re.compile(r"[A-Za-z0-9+/]{22}==")
_SCHEME_AND_HOST: Final = re.compile(r"^[A-Za-z]+://[^/?]*/?")
_PHRASES: Final = {status.value: status.phrase for status in HTTPStatus}


class BadRequestError(Exception):
    """A request that cannot be upgraded. The message contains no text of the client."""

    def __init__(self, reason: str, status: int = HTTPStatus.BAD_REQUEST) -> None:
        super().__init__(reason)
        self.status: int = status


@final
class Headers(Mapping[str, str]):
    """The headers of a request. A lookup ignores letter case, and the values of a repeated header are joined."""

    def __init__(self, fields: Iterable[tuple[bytes, bytes]]) -> None:
        self._values: dict[str, str] = {}
        for field in fields:
            name, value = (part.decode("latin-1") for part in field)
            separator = "; " if name == "cookie" else ", "
            self._values[name] = self._values[name] + separator + value if name in self._values else value

    def __getitem__(self, name: str) -> str:
        return self._values[name.lower()]

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)

    def __repr__(self) -> str:
        return repr(self._values)


@attrs.frozen
class UpgradeRequest:
    """A valid request."""

    path: str
    headers: Headers
    trailing_data: bytes
    """The bytes that the client has sent after the request, without waiting for the response."""

    def acceptance(self, subprotocol: str | None) -> bytes:
        """Return the response that upgrades. It confirms `subprotocol` only if the client has proposed that."""
        return _response(HTTPStatus.SWITCHING_PROTOCOLS, accept_headers(self.headers, subprotocol))


@final
class HealthCheck:
    """A plain request for the server's `health_path`."""

    def response(self, *, is_ready: bool) -> bytes:
        """Return a response without a body, which suits each method."""
        status = HTTPStatus.OK if is_ready else HTTPStatus.SERVICE_UNAVAILABLE
        return _response(status, {"Connection": "close", "Cache-Control": "no-store", "Content-Length": "0"})


@final
class RequestParser:
    """Parses one request from pieces of any size."""

    def __init__(self, health_path: str | None = None) -> None:
        self._health_path = health_path
        self._http = h11.Connection(h11.SERVER, max_incomplete_event_size=MAX_REQUEST - 1)
        self._allowance = MAX_REQUEST

    def feed(self, data: bytes) -> UpgradeRequest | HealthCheck | None:
        """Return the request once it is complete. Raises `BadRequestError`."""
        allowed, rest = data[: self._allowance], data[self._allowance :]
        self._allowance -= len(allowed)
        self._http.receive_data(allowed)
        try:
            event = self._http.next_event()
        except h11.RemoteProtocolError as error:
            if (status := error.error_status_hint) == HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE:
                raise BadRequestError(f"the request is longer than {MAX_REQUEST} bytes", status) from None
            raise BadRequestError("the request is not valid HTTP") from None
        if not isinstance(event, h11.Request):
            return None
        headers = Headers(event.headers)
        path = _SCHEME_AND_HOST.sub("/", event.target.decode("latin-1"))  # A proxy may send a whole URL.
        if path.partition("?")[0] == self._health_path and _may_be_health_check(event, headers):
            return HealthCheck()
        check_upgrade(event.method.decode(), headers, event.http_version.decode())
        return UpgradeRequest(path, headers, self._http.trailing_data[0] + rest)


def _may_be_health_check(request: h11.Request, headers: Headers) -> bool:
    # Either header suffices, so that a proxy that drops `Upgrade` is still told about it.
    wants_websocket = "sec-websocket-key" in headers or "websocket" in headers.get("upgrade", "").lower()
    return request.method in (b"GET", b"HEAD", b"OPTIONS") and not wants_websocket  # OPTIONS is HAProxy's default.


def check_upgrade(method: str, headers: Headers, http_version: str = "1.1") -> None:
    """Raise `BadRequestError` unless a request with this method and these headers may open a WebSocket."""
    protocols, options = (_split(headers.get(name, "").lower()) for name in ("upgrade", "connection"))
    if "websocket" not in protocols or "upgrade" not in options:
        raise BadRequestError(
            "the request does not ask for a WebSocket. A proxy must forward the Upgrade and Connection headers"
        )
    has_body = "transfer-encoding" in headers or headers.get("content-length", "0") != "0"
    if method != "GET" or http_version != "1.1" or has_body:
        raise BadRequestError("a WebSocket request must use GET and HTTP/1.1, and have no body")
    if not _KEY.fullmatch(headers.get("sec-websocket-key", "")):
        raise BadRequestError("Sec-WebSocket-Key must be 16 bytes in Base64")
    if headers.get("sec-websocket-version") != VERSION:
        raise BadRequestError(f"Sec-WebSocket-Version must be {VERSION}", HTTPStatus.UPGRADE_REQUIRED)


def proposes(headers: Headers, subprotocol: str) -> bool:
    """Return whether the client has proposed `subprotocol`. An empty name matches a client that proposes none."""
    return subprotocol in _split(headers.get("sec-websocket-protocol", ""))


def accept_headers(headers: Headers, subprotocol: str | None) -> dict[str, str]:
    """Return the headers of the response that upgrades a request with these `headers`."""
    token = generate_accept_token(headers["sec-websocket-key"].encode()).decode()
    fields = {"Upgrade": "websocket", "Connection": "Upgrade", "Sec-WebSocket-Accept": token}
    if subprotocol and proposes(headers, subprotocol):
        fields["Sec-WebSocket-Protocol"] = subprotocol
    return fields


def _split(value: str) -> list[str]:
    return [token.strip() for token in value.split(",")]


def refusal(status: int, reason: str = "") -> bytes:
    """Return a response that does not upgrade."""
    body = f"Refused: {reason}.\n".encode() if reason else b""
    fields = {"Connection": "close", "Content-Type": "text/plain", "Content-Length": str(len(body))}
    if status == HTTPStatus.UPGRADE_REQUIRED:
        fields |= {"Upgrade": "websocket", "Sec-WebSocket-Version": VERSION}
    return _response(status, fields) + body


def _response(status: int, fields: dict[str, str]) -> bytes:
    lines = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
    return f"HTTP/1.1 {status:d} {_PHRASES.get(status, '')}\r\n{lines}\r\n".encode("latin-1")
