"""`examples.websocket_gateway` survives the trials of a TCP server: bad clients, no descriptors and a busy SIGTERM."""

import resource
import signal
from contextlib import ExitStack, suppress

import pytest
import trio
from trio_websocket import ConnectionClosed, wrap_client_stream

from benchmarks.page._browser import open_tab
from examples.gateway import MAX_LINE
from examples.websocket_gateway import MAX_MESSAGE
from tests import _subprocess
from tests._polling import until

pytestmark = pytest.mark.system

HANDSHAKE = (
    b"GET / HTTP/1.1\r\nHost: 127.0.0.1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n\r\n"
)
MASKED_PING = b"\x89\x80\x00\x00\x00\x00"

WITH_LONG_HANDSHAKE_TIMEOUT = """
from functools import partial
from examples import websocket_gateway as example

example.listen = partial(example.listen, handshake_timeout=3600)
example.main(example.serve)
"""


@pytest.fixture
async def gateway(request):
    """Run the example, or the Python arguments that a test passes as an indirect parameter."""
    arguments = getattr(request, "param", ("-m", "examples.websocket_gateway"))
    with _subprocess.Child(*arguments) as process, ExitStack() as process.sockets:
        process.port = int(process.read_line().removeprefix("listening on 127.0.0.1:"))
        yield process


async def connect(nursery, gateway):
    websocket = await wrap_client_stream(nursery, await send_raw(gateway, b""), "127.0.0.1", "/")
    assert await websocket.get_message() == "* connected"
    return websocket


async def send_raw(gateway, data):
    stream = await trio.open_tcp_stream("127.0.0.1", gateway.port)
    gateway.sockets.callback(stream.socket.close)
    await stream.send_all(data)
    return stream


async def read_to_end(stream):
    async with stream:
        with suppress(trio.BrokenResourceError):
            async for _ in stream:
                pass


async def read_lines(websocket, at_least):
    lines = []
    while len(lines) < at_least:
        lines += (await websocket.get_message()).split("\n")
    return lines


async def lines_until_close(websocket):
    """Return the remaining lines, and the code with which the server has closed. A reset gives 1006."""
    lines = []
    try:
        while True:
            lines += await read_lines(websocket, 1)
    except ConnectionClosed as closed:
        return lines, closed.reason.code


async def finish(gateway):
    """Assert that the shutdown is healthy, and return the log."""
    status, _, errors = await trio.to_thread.run_sync(gateway.finish)
    assert status == 0, errors
    return errors


async def test_bad_clients_do_not_affect_the_others(gateway, nursery):
    stalled_handshake = await send_raw(gateway, HANDSHAKE[:20])
    stalled_reader = await send_raw(gateway, HANDSHAKE)
    await read_to_end(await send_raw(gateway, b"\xff" * 100 + b"\r\n\r\n"))
    malformed = await send_raw(gateway, HANDSHAKE)
    await malformed.receive_some()
    await malformed.send_all(b"\xff" * 100)
    await read_to_end(malformed)
    for size, code in [(MAX_LINE, 1009), (MAX_MESSAGE + 1, 1009)]:
        verbose = await connect(nursery, gateway)
        await verbose.send_message("x" * size)
        assert await lines_until_close(verbose) == ([], code)

    bad, sender, other = clients = [await connect(nursery, gateway) for _ in range(3)]
    line = "x" * (MAX_LINE - 1)
    for _ in range(100):  # 8 MB, which is more than the socket buffers of the client that does not read
        await bad.send_message("/tell nobody hello")
        assert await bad.get_message() == "* error: no client has that name"
        for _ in range(20):
            await sender.send_message(line)
        for client in clients:
            assert await read_lines(client, 20) == [line] * 20
    await until(lambda: any("write_timeout=10 s" in line for line in gateway.errors))
    await read_to_end(stalled_reader)
    await read_to_end(stalled_handshake)

    await other.send_message(b"still here \xff")
    assert {await client.get_message() for client in clients} == {"still here \ufffd"}
    gateway.signal(signal.SIGTERM)
    assert [await lines_until_close(client) for client in clients] == [([], 1001)] * 3
    warnings = (await finish(gateway)).splitlines()
    causes = ["not valid HTTP", "malformed", "max_frame", "write_timeout", "handshake_timeout"]
    assert sorted(cause for cause in causes for warning in warnings if cause in warning) == sorted(causes)
    assert len(warnings) == len(causes)


async def test_accepted_clients_are_served_while_descriptors_run_out(gateway, nursery):
    resource.prlimit(gateway.process.pid, resource.RLIMIT_NOFILE, (64, 64))
    early = await connect(nursery, gateway)
    crowd = [await send_raw(gateway, b"") for _ in range(100)]
    await until(lambda: any("Too many open files" in line for line in gateway.errors))
    await early.send_message("hello")
    assert await early.get_message() == "hello"
    for stream in crowd:
        await stream.aclose()
    late = await connect(nursery, gateway)
    gateway.signal(signal.SIGTERM)
    assert [await lines_until_close(client) for client in (early, late)] == [([], 1001)] * 2
    await finish(gateway)


# The stalled handshake must still be open at the shutdown, which a loaded machine can delay beyond the default of 10 s.
@pytest.mark.parametrize("gateway", [("-c", WITH_LONG_HANDSHAKE_TIMEOUT)], ids=["long_handshake"], indirect=True)
async def test_sigterm_gives_pipelining_clients_the_same_lines_without_a_gap(gateway, nursery):
    async def pipeline(number, websocket, lines):
        count = 0
        with suppress(ConnectionClosed):
            while True:
                # Each line comes back to ten clients. If they sent freely from the start, a loaded machine would leave
                # them more than `write_timeout` behind, which is as long as the server waits for a client to close.
                is_far_ahead = count > len(lines) // 10 + 50
                if signaled.is_set() or not is_far_ahead:
                    await websocket.send_message(f"{number} {count}")
                    count += 1
                await trio.sleep(0.001)

    async def read(websocket, lines):
        while len(lines) < 1000:
            lines.append(await websocket.get_message())
        if websocket is clients[0]:
            gateway.signal(signal.SIGTERM)
            signaled.set()
        await signaled.wait()
        await trio.sleep(2)  # The server ends its output meanwhile, and must not reset clients that are still sending.
        rest, code = await lines_until_close(websocket)
        results.add(((*lines, *rest), code))

    async def ping_until_closed(stream):
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            while True:
                await stream.send_all(MASKED_PING)
                await trio.sleep(0.05)

    clients, results, signaled = [await connect(nursery, gateway) for _ in range(10)], set(), trio.Event()
    stalled_handshake, pinging = await send_raw(gateway, b"GET"), await send_raw(gateway, HANDSHAKE)
    await pinging.receive_some()
    async with trio.open_nursery() as tasks:
        tasks.start_soon(ping_until_closed, pinging)
        tasks.start_soon(read_to_end, pinging)
        tasks.start_soon(read_to_end, stalled_handshake)
        for number, client in enumerate(clients):
            lines = []
            tasks.start_soon(pipeline, number, client, lines)
            tasks.start_soon(read, client, lines)
    assert [line for line in (await finish(gateway)).splitlines() if "stopped, and discarded" not in line] == []
    ((received, code),) = results
    assert code == 1001
    lines = [tuple(map(int, line.split())) for line in received]
    for number in range(10):
        counts = [count for sender, count in lines if sender == number]
        assert counts == list(range(len(counts)))


async def test_message_may_have_several_lines(gateway, nursery):
    client = await connect(nursery, gateway)
    await client.send_message("/name a\r\n/tell a one\n/name\ntwo\r\n")
    assert await read_lines(client, 4) == ["one", "* error: a name must be one word", "two", ""]


async def test_two_tabs_chat_through_the_page(gateway, chromium):
    async def say(tab, text):
        await tab.call("Page.bringToFront")
        await tab.click("input")
        await tab.type(text)
        await tab.click("button")

    async def shown(tab, count):
        return await tab.until(f"lines.children.length >= {count} && [...lines.children].map(line => line.textContent)")

    url = gateway.read_line().removeprefix("chat page: ").strip()
    async with open_tab(chromium) as first, open_tab(chromium) as second:
        for tab in (first, second):
            await tab.go(url)
            await tab.until("document.querySelector('#lines')?.children.length")
        await say(first, "/name a")
        await say(first, "<b>héllo</b>")
        assert await shown(second, 2) == ["* connected", "<b>héllo</b>"]
        await say(second, "/tell a private")
        assert await shown(first, 3) == ["* connected", "<b>héllo</b>", "private"]
        gateway.signal(signal.SIGTERM)
        for tab in (first, second):
            await tab.until("state.textContent === 'The gateway has stopped.'")
            assert tab.problems == []
    assert await finish(gateway) == ""
