"""A fake etcd that sends scripted bytes over loopback or in-memory streams."""

import base64
import json
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial

import attrs
import trio
from trio.testing import memory_stream_pair

from leases._net._endpoint import Endpoint
from leases.etcd._gateway import Gateway
from leases.etcd._protocol import HttpStatusError
from leases.etcd._rpc_client import CallSettings, RpcClient


@attrs.frozen
class Request:
    """A received request: zero-based connection number, path, lowercase headers and body."""

    connection: int
    path: str
    headers: dict[str, str]
    body: bytes

    @property
    def json(self) -> dict[str, object]:
        """The body, if it is one JSON object."""
        found: dict[str, object] = json.loads(self.body)
        return found


def answer(body: bytes | dict[str, object], status: str = "200 OK", *headers: str) -> bytes:
    """Build a complete HTTP response."""
    if isinstance(body, dict):
        body = json.dumps(body).encode()
    head = [f"HTTP/1.1 {status}", f"Content-Length: {len(body)}", *headers]
    return "\r\n".join([*head, "", ""]).encode() + body


def chunked(*pieces: bytes, end: bool = True) -> bytes:
    """Build a chunked HTTP response."""
    chunks = b"".join(b"%x\r\n%s\r\n" % (len(piece), piece) for piece in pieces)
    return b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + chunks + (b"0\r\n\r\n" if end else b"")


def refusal(status: int, code: int, message: str) -> HttpStatusError:
    """Build an error response in the format of etcd 3.4 and 3.5."""
    return HttpStatusError(status, json.dumps({"error": message, "code": code, "message": message}).encode())


def b64(data: bytes) -> str:
    """Encode as base64 for the gateway."""
    return base64.b64encode(data).decode()


def header(revision: int = 1, *, term: int = 2, cluster: int = 7) -> dict[str, str]:
    """Build an etcd response header."""
    return {"cluster_id": str(cluster), "member_id": "1", "revision": str(revision), "raft_term": str(term)}


class Peer:
    """A fake server.

    `behave(request, stream)` writes each response. It records all `requests`, and counts total `connections` and `open`
    ones.
    """

    def __init__(self, behave: Callable[[Request, trio.abc.Stream], Awaitable[None]]) -> None:
        self.behave = behave
        self.requests: list[Request] = []
        self.connections = 0
        self.open = 0

    async def serve(self, stream: trio.abc.Stream) -> None:
        """Serve one connection until it closes."""
        number, self.connections = self.connections, self.connections + 1
        self.open += 1
        buffer = bytearray()
        try:
            while (request := await self._request(stream, buffer, number)) is not None:
                self.requests.append(request)
                await self.behave(request, stream)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass
        finally:
            self.open -= 1
            await trio.aclose_forcefully(stream)

    async def _request(self, stream: trio.abc.Stream, buffer: bytearray, number: int) -> Request | None:
        length = -1
        while True:
            head, found, rest = bytes(buffer).partition(b"\r\n\r\n")
            if found:
                first, *lines = head.decode().split("\r\n")
                headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
                length = int(headers["content-length"])
                if len(rest) >= length:
                    del buffer[: len(head) + 4 + length]
                    return Request(number, first.split(" ")[1], headers, rest[:length])
            data = await stream.receive_some()
            if not data:
                return None
            buffer += data

    @asynccontextmanager
    async def listening(self) -> AsyncGenerator[Endpoint]:
        """Serve on a loopback port."""
        async with trio.open_nursery() as nursery:
            listeners = await nursery.start(partial(trio.serve_tcp, self.serve, 0, host="127.0.0.1"))
            yield Endpoint("127.0.0.1", listeners[0].socket.getsockname()[1])
            nursery.cancel_scope.cancel()

    def dial(self, nursery: trio.Nursery) -> Callable[[Endpoint], Awaitable[trio.abc.Stream]]:
        """Connect in memory, for tests on the virtual clock."""

        async def made(endpoint: Endpoint) -> trio.abc.Stream:
            await trio.lowlevel.checkpoint()
            ours, theirs = memory_stream_pair()
            nursery.start_soon(self.serve, theirs)
            return ours

        return made


@asynccontextmanager
async def calls_to(*peers: Peer, **settings: float) -> AsyncGenerator[RpcClient]:
    """Create an RPC client for in-memory peers named `a.test`, `b.test` and so on."""
    ends = {Endpoint(f"{name}.test", 2379): peer for name, peer in zip("abcdef", peers, strict=False)}
    async with trio.open_nursery() as nursery:

        async def dial(endpoint: Endpoint) -> trio.abc.Stream:
            return await ends[endpoint].dial(nursery)(endpoint)

        calls = RpcClient(Gateway(dial=dial), list(ends), store="etcd", settings=CallSettings(**settings), seed=1)
        yield calls
        await calls.aclose()
        nursery.cancel_scope.cancel()


def sending(*answers: bytes | None, then: bytes | None = None) -> Callable[[Request, trio.abc.Stream], Awaitable[None]]:
    """Return a behavior that sends these responses in order, then always `then`. None hangs until disconnect."""
    left = list(answers)

    async def behave(request: Request, stream: trio.abc.Stream) -> None:
        data = left.pop(0) if left else then
        if data is None:
            while await stream.receive_some():
                pass
        else:
            await stream.send_all(data)

    return behave
