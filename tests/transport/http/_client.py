"""A raw HTTP client that sends exact bytes."""

import json
from collections.abc import Mapping
from typing import Protocol

import attrs
import trio


class Listening(Protocol):
    """Any object with a server address."""

    @property
    def address(self) -> tuple[str, int] | None: ...


@attrs.frozen
class Reply:
    """A parsed response."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @classmethod
    def of(cls, raw: bytes) -> Reply:
        head, _, body = raw.partition(b"\r\n\r\n")
        first, *lines = head.decode("ascii").split("\r\n")
        protocol, status, *_ = first.split(" ")
        assert protocol == "HTTP/1.1"
        headers = {name.lower(): value for name, value in (line.split(": ", 1) for line in lines)}
        assert headers["connection"] == "close"
        return cls(int(status), headers, body)

    @property
    def json(self) -> dict[str, str]:
        assert self.headers["content-type"] == "application/json"
        assert int(self.headers["content-length"]) == len(self.body)
        found = json.loads(self.body)
        assert isinstance(found, dict)
        return found


def request(method: str, path: str, *lines: str, body: bytes = b"") -> bytes:
    return "\r\n".join([f"{method} {path} HTTP/1.1", "Host: test", *lines, "", ""]).encode() + body


async def connect(server: Listening) -> trio.SocketStream:
    assert server.address is not None
    host, port = server.address
    return await trio.open_tcp_stream(host, port)


async def read_all(stream: trio.abc.ReceiveStream) -> bytes:
    """Read until EOF. A reset is an error, because it may have discarded the response."""
    parts: list[bytes | bytearray] = []
    with trio.fail_after(10):
        while part := await stream.receive_some(65536):
            parts.append(part)
    return b"".join(parts)


async def talk(server: Listening, raw: bytes, *, eof: bool = False) -> bytes:
    """Send raw bytes on a new connection, and return the response."""
    async with await connect(server) as stream:
        await stream.send_all(raw)
        if eof:
            await stream.send_eof()
        return await read_all(stream)


async def ask(server: Listening, method: str, path: str, *lines: str, body: bytes = b"") -> Reply:
    return Reply.of(await talk(server, request(method, path, *lines, body=body)))
