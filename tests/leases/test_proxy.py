"""The fault-injecting TCP proxy used by these tests."""

import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial

import pytest
import trio

from actors.testing import eventually

from ._etcd import EtcdServer
from ._proxy import open_proxy

Connect = Callable[[str], Awaitable[trio.SocketStream]]


@pytest.fixture
async def echo() -> AsyncIterator[str]:
    """Run a server that echoes each chunk with a `<` prefix."""

    async def serve(stream: trio.SocketStream) -> None:
        try:
            async for piece in stream:
                await stream.send_all(b"<" + bytes(piece))
        except trio.BrokenResourceError:
            pass

    async with trio.open_nursery() as nursery:
        listeners = await nursery.start(partial(trio.serve_tcp, serve, 0, host="127.0.0.1"))
        yield f"127.0.0.1:{listeners[0].socket.getsockname()[1]}"
        nursery.cancel_scope.cancel()


@pytest.fixture
async def connect() -> AsyncIterator[Connect]:
    """Connects to an endpoint, until the end of the test."""
    async with AsyncExitStack() as stack:

        async def connect(endpoint: str) -> trio.SocketStream:
            host, port = endpoint.split(":")
            return await stack.enter_async_context(await trio.open_tcp_stream(host, int(port)))

        yield connect


async def answer(stream: trio.SocketStream, request: bytes) -> bytes:
    await stream.send_all(request)
    found = b""
    with trio.move_on_after(2):
        while len(found) <= len(request):
            piece = await stream.receive_some()
            if not piece:
                break
            found += piece
    return found


async def test_proxy_forwards_data_and_drops_connections(echo: str, connect: Connect) -> None:
    async with open_proxy(echo) as proxy:
        one, two = await connect(proxy.endpoint), await connect(proxy.endpoint)
        assert await answer(one, b"hello") == b"<hello"
        assert await answer(two, b"x" * 200_000) is not None
        assert (proxy.accepted, proxy.open) == (2, 2)
        assert proxy.cut() == 2
        for stream in (one, two):
            with pytest.raises(trio.BrokenResourceError):
                while await stream.receive_some():
                    pass
        three = await connect(proxy.endpoint)
        assert await answer(three, b"again") == b"<again"
        proxy.cut(reset=False)
        assert await three.receive_some() == b""
        await eventually(lambda: proxy.open == 0)


async def test_the_proxy_loses_one_answer_after_the_server_did_the_work(
    etcd_default: EtcdServer, connect: Connect
) -> None:
    async with open_proxy(etcd_default.endpoint) as proxy:
        request = b'{"key":"cHJveHk=","value":"YQ=="}'
        head = b"POST /v3/kv/put HTTP/1.1\r\nHost: test\r\nContent-Length: %d\r\n\r\n" % len(request)
        cut = proxy.cut_answer(request=b"/v3/kv/put")
        other, stream = await connect(proxy.endpoint), await connect(proxy.endpoint)
        with pytest.raises(trio.BrokenResourceError):
            await stream.send_all(head + request)
            await stream.receive_some()
        assert cut.done.is_set()
        assert (await etcd_default.call("/v3/kv/range", {"key": "cHJveHk="}))["count"] == "1"
        await other.send_all(head + request)  # the fault fires once and spares other connections
        assert b"200 OK" in await other.receive_some()


@pytest.mark.parametrize(("after", "passed"), [(0, b""), (3, b"<he"), (None, b"<hello")])
async def test_the_proxy_cuts_inside_an_answer(echo: str, connect: Connect, after: int | None, passed: bytes) -> None:
    async with open_proxy(echo) as proxy:
        proxy.cut_answer(after)
        stream = await connect(proxy.endpoint)
        await stream.send_all(b"hello")
        found = b""
        with pytest.raises(trio.BrokenResourceError):
            while piece := await stream.receive_some(1):
                found += piece
        assert passed.startswith(found)  # a reset may overtake what was sent before it
        assert await answer(await connect(proxy.endpoint), b"x") == b"<x"


async def test_blackhole_buffers_traffic_until_healed(echo: str, connect: Connect) -> None:
    async with open_proxy(echo) as proxy:
        old = await connect(proxy.endpoint)
        assert await answer(old, b"1") == b"<1"
        proxy.blackhole()
        new = await connect(proxy.endpoint)
        for stream in (old, new):
            await stream.send_all(b"2")
            with trio.move_on_after(0.05) as scope:
                await stream.receive_some()
            assert scope.cancelled_caught
        proxy.heal()
        for stream in (old, new):
            assert await stream.receive_some() == b"<2"
        proxy.reject()
        refused = await connect(proxy.endpoint)
        with pytest.raises(trio.BrokenResourceError):
            await refused.send_all(b"3")
            while await refused.receive_some():
                pass
        assert await answer(old, b"3") == b"<3"


async def test_proxy_adds_latency(echo: str, connect: Connect) -> None:
    async with open_proxy(echo) as proxy:
        stream = await connect(proxy.endpoint)
        proxy.delay = 0.05
        begun = time.perf_counter()
        assert await answer(stream, b"x") == b"<x"
        assert time.perf_counter() - begun >= 0.1  # round trip
        proxy.heal()
        proxy.drip = 0.01
        begun = time.perf_counter()
        assert await answer(stream, b"0123456789") == b"<0123456789"
        assert time.perf_counter() - begun >= 0.1
