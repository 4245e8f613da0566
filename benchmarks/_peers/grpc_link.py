"""gRPC on asyncio: unary calls for requests and one stream for one-way messages. Raw bytes, no protobuf."""

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib.metadata import version
from typing import Any

import grpc
from _link import AsyncioLink, main, run_asyncio


async def _echo(body: bytes, _: Any) -> bytes:
    return body


async def _take(bodies: AsyncIterator[bytes], _: Any) -> bytes:
    count = 0
    async for _body in bodies:
        count += 1
    return str(count).encode()


class GrpcLink(AsyncioLink):
    """A link over a gRPC channel."""

    def __init__(self, channel: grpc.aio.GrpcLink) -> None:
        self._echo = channel.unary_unary("/far/echo")
        self._take = channel.stream_unary("/far/take")
        self._stream: Any = None

    async def ask(self, body: bytes) -> None:
        await self._echo(body)

    async def send(self, body: bytes) -> None:
        if self._stream is None:
            self._stream = self._take()
        await self._stream.write(body)

    async def flush(self) -> None:
        if self._stream is not None:
            await self._stream.done_writing()
            await self._stream
            self._stream = None


@asynccontextmanager
async def connect(address: str) -> AsyncIterator[GrpcLink]:
    """Connect to the server process."""
    async with grpc.aio.insecure_channel(address) as channel:
        yield GrpcLink(channel)


async def serve() -> None:
    """Echo requests and count one-way messages."""
    server = grpc.aio.server()
    handlers = {"echo": grpc.unary_unary_rpc_method_handler(_echo), "take": grpc.stream_unary_rpc_method_handler(_take)}
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("far", handlers),))
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    print(f"127.0.0.1:{port}", flush=True)
    await asyncio.to_thread(sys.stdin.read)
    await server.stop(None)


if __name__ == "__main__":
    main(version("grpcio"), run_asyncio, serve, connect)
