"""Translate between ASGI messages and Tenure's HTTP types. The server's callables are awaited from Trio."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any, Final, TypeAlias, final

import trio

from transport import HttpRequest, HttpResponse, HttpSettings, SocketClosed

Message: TypeAlias = MutableMapping[str, Any]
Receive: TypeAlias = Callable[[], Awaitable[Message]]
Send: TypeAlias = Callable[[Message], Awaitable[None]]

MAX_MESSAGE_LENGTH: Final = 65536

_UPGRADE_HEADERS: Final = ((b"upgrade", b"websocket"), (b"sec-websocket-version", b"13"), (b"sec-websocket-key", b""))
"""The server has validated the handshake already, and over HTTP/2 these headers do not exist."""


def request_of(scope: Message) -> HttpRequest:
    """Build a request without a body. Its path is relative to the mount point."""
    path, root = scope["path"], scope.get("root_path", "").rstrip("/")
    if path.startswith(f"{root}/"):
        path = path.removeprefix(root)
    headers = tuple((name.lower(), value) for name, value in scope["headers"])
    # The page has its own header for the admin token, because a proxy or middleware may need `Authorization`.
    headers = (
        *((b"authorization", b"Bearer " + value) for name, value in headers if name == b"tenure-token"),
        *headers,
    )
    if scope["type"] == "websocket":
        offered = ",".join(scope.get("subprotocols", ())).encode()  # some servers remove this header
        headers = (*_UPGRADE_HEADERS, (b"sec-websocket-protocol", offered), *headers)
    return HttpRequest(scope.get("method", "GET"), path, headers, b"", scope.get("query_string", b"").decode("latin-1"))


async def read_body(receive: Receive, settings: HttpSettings) -> bytes | int:
    """Return the request body, or the HTTP status for one that is incomplete, too large or too slow."""
    body = b""
    with trio.move_on_after(settings.read_timeout):
        while (message := await receive())["type"] == "http.request":
            body += bytes(message.get("body", b""))
            if len(body) > settings.request_bytes:
                return 413
            if not message.get("more_body"):
                return body
        return 400
    return 408


async def respond(scope: Message, send: Send, answer: HttpResponse) -> None:
    """Send a response. For a WebSocket, reject the handshake, which the server reports as status 403."""
    if scope["type"] == "websocket":
        await send({"type": "websocket.close"})
        return
    headers = {"Cache-Control": "no-store", **dict(answer.headers)}
    if answer.status != 304:
        headers |= {"Content-Type": answer.content_type, "Content-Length": str(len(answer.body))}
    encoded = [(name.lower().encode(), value.encode("latin-1")) for name, value in headers.items()]
    await send({"type": "http.response.start", "status": answer.status, "headers": encoded})
    await send({"type": "http.response.body", "body": b"" if scope["method"] == "HEAD" else answer.body})


@final
class AsgiSocket:
    """An accepted ASGI WebSocket with the methods of `HttpSocket`."""

    def __init__(self, receive: Receive, send: Send, write_timeout: float) -> None:
        self._receive = receive
        self._send = send
        self._timeout = write_timeout
        self._connected = True

    async def receive(self) -> str:
        message = await self._receive()
        if message["type"] == "websocket.disconnect":
            self._connected = False
            raise SocketClosed(message.get("code", 1005), "the client disconnected")
        text: str | None = message.get("text")
        if text is None:
            raise SocketClosed(1003, "only text messages are supported")
        if len(text) > MAX_MESSAGE_LENGTH:
            raise SocketClosed(1009, "a message is too large")
        return text

    async def send(self, text: str) -> None:
        await self._write({"type": "websocket.send", "text": text})
        if not self._connected:
            raise SocketClosed(1006, "the connection broke")

    async def close(self, code: int, reason: str) -> None:
        await self._write({"type": "websocket.close", "code": code, "reason": reason[:100]})

    async def _write(self, message: Message) -> None:
        try:
            if self._connected:
                with trio.fail_after(self._timeout):
                    await self._send(message)
        except (OSError, trio.TooSlowError):
            self._connected = False
