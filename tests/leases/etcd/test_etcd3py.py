"""The etcd3-py transport: failure classification and thread cleanup."""

import json
import socket
import subprocess
import sys
import threading
import types
from functools import partial
from pathlib import Path

import pytest
import trio
import trio.testing

from actors.testing import eventually
from leases import Etcd3PyMissing
from leases._errors import NotSent
from leases._net._endpoint import Endpoint, TlsFiles
from leases.etcd import _etcd3py, _etcd3py_session
from leases.etcd._etcd3py import Etcd3Py
from leases.etcd._protocol import HttpStatusError, SentUnanswered
from tests._scale import scaled
from tests.leases._certificates import Certificates
from tests.leases._etcd import EtcdServer

from ._client import Client, busy_threads, client, talking
from ._fake_server import Peer, answer, b64, chunked, sending

LARGE = b'"%s"' % (b"x" * 16_000_000)
"""A body larger than all socket buffers."""


@pytest.fixture
def clock(mock_clock: trio.testing.MockClock) -> trio.testing.MockClock:
    """Return a clock that runs in real time and can also jump."""
    mock_clock.rate = 1.0
    return mock_clock


# -- requests


async def test_ipv6_address() -> None:
    peer = Peer(sending(then=answer(b"ok")))
    async with trio.open_nursery() as nursery:
        listeners = await nursery.start(partial(trio.serve_tcp, peer.serve, 0, host="::1"))
        port = listeners[0].socket.getsockname()[1]
        async with client(Endpoint("::1", port), Etcd3Py()) as talker:
            assert await talker.call() == b"ok"
        assert peer.requests[0].headers["host"] == f"[::1]:{port}"
        nursery.cancel_scope.cancel()


async def test_environment_settings_are_ignored(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    netrc = tmp_path / "netrc"
    netrc.write_text("machine 127.0.0.1 login somebody password secret\n")
    for name in ("HTTP_PROXY", "http_proxy", "ALL_PROXY"):
        monkeypatch.setenv(name, "http://127.0.0.1:1")
    monkeypatch.setenv("NETRC", str(netrc))
    peer = Peer(sending(then=answer(b"ok", "200 OK", "Set-Cookie: a=b")))
    async with talking(peer, Etcd3Py()) as client:
        for _ in range(2):
            assert await client.call() == b"ok"
    for request in peer.requests:
        assert not {"authorization", "cookie"} & set(request.headers)


# -- threads


async def test_response_timeout(clock: trio.testing.MockClock) -> None:
    async def drip(request: object, stream: trio.abc.Stream) -> None:
        await stream.send_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n")
        while True:
            await stream.send_all(b"x")
            await trio.sleep(0.01)

    for behave in (sending(), drip):
        peer = Peer(behave)
        async with talking(peer, Etcd3Py()) as client, trio.open_nursery() as nursery:

            async def late(client: Client = client) -> None:
                error = await client.fails(within=60)
                assert isinstance(error, SentUnanswered)
                assert not error.reused
                assert busy_threads() == 0

            nursery.start_soon(late)
            await eventually(lambda peer=peer: peer.requests)
            clock.jump(60)
            await eventually(lambda peer=peer: peer.open == 0)


async def test_partially_sent_request(clock: trio.testing.MockClock) -> None:
    with socket.create_server(("127.0.0.1", 0)) as unresponsive:
        async with (
            client(Endpoint("127.0.0.1", unresponsive.getsockname()[1]), Etcd3Py()) as talker,
            trio.open_nursery() as nursery,
        ):

            async def stuck() -> None:
                with pytest.raises(SentUnanswered):
                    await talker.call(body=LARGE, kind="write", within=60)

            nursery.start_soon(stuck)
            await eventually(busy_threads)
            clock.jump(60)


async def test_cancelled_calls_keep_no_thread_and_no_connection() -> None:
    peer = Peer(sending())
    async with talking(peer, Etcd3Py(connections=3)) as client:
        for _ in range(5):
            async with trio.open_nursery() as nursery:
                for body in (b"{}", b"{}", LARGE):
                    nursery.start_soon(partial(client.call, body=body))
                await eventually(lambda: peer.open == 3)
                nursery.cancel_scope.cancel()
            assert busy_threads() == 0
            await eventually(lambda: peer.open == 0)
        peer.behave = sending(then=answer(b"ok"))
        assert await client.call() == b"ok"


# -- streaming responses


async def test_a_cancelled_receive_loses_nothing() -> None:
    go = trio.Event()

    async def behave(request: object, stream: trio.abc.Stream) -> None:
        await stream.send_all(chunked(b"one", end=False))
        await go.wait()
        await stream.send_all(b"3\r\ntwo\r\n5\r\nthr")
        await stream.send_all(b"ee\r\n0\r\n\r\n")

    peer = Peer(behave)
    async with talking(peer, Etcd3Py()) as client, client.stream(b'{"create_request":{}}') as chunks:
        assert await chunks.receive() == b"one"
        for _ in range(3):
            with trio.move_on_after(0.01) as scope:
                await chunks.receive()
            assert scope.cancelled_caught
        go.set()
        await eventually(lambda: busy_threads() == 0)
        assert await chunks.receive() == b"two"
        assert b"".join([await chunks.receive(), await chunks.receive()]).startswith(b"three")
        assert await chunks.receive() == b""
        assert await chunks.receive() == b""
    assert peer.requests[0].body == b'{"create_request":{}}'


# -- the library


def test_the_library_is_imported_by_the_first_call_only() -> None:
    program = "import sys, leases.etcd._etcd3py as m; m.Etcd3Py(); print({'etcd3', 'requests'} & set(sys.modules))"
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, check=True).stdout == b"set()\n"


async def test_a_missing_library_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    peer = Peer(sending(then=answer(b"ok")))
    async with talking(peer, Etcd3Py()) as client:
        for module in (None, types.ModuleType("etcd3")):  # missing, or a different module with the same name
            with monkeypatch.context() as patch:
                patch.delitem(sys.modules, _etcd3py_session.__name__)
                patch.setitem(sys.modules, "etcd3", module)
                error = await client.fails()
            assert isinstance(error, NotSent)
            assert isinstance(error.error, Etcd3PyMissing)
            assert "pip install etcd3-py" in str(error.error)
        assert await client.call() == b"ok"


async def test_closing_waits_for_the_import(monkeypatch: pytest.MonkeyPatch) -> None:
    imported, go = _etcd3py._import, threading.Event()
    monkeypatch.setattr(_etcd3py, "_import", lambda: go.wait() and imported())
    peer = Peer(sending(then=answer(b"ok")))
    async with talking(peer, Etcd3Py()) as client, trio.open_nursery() as nursery:
        closed = trio.Event()

        async def close() -> None:
            await client.transport.aclose()
            closed.set()

        async def unsent() -> None:
            assert isinstance(await client.fails(), NotSent)

        nursery.start_soon(unsent)
        await trio.testing.wait_all_tasks_blocked()
        nursery.start_soon(close)
        await trio.testing.wait_all_tasks_blocked()
        assert not closed.is_set()
        go.set()
    assert closed.is_set()


# -- TLS


async def test_a_handshake_that_hangs(certificates: Certificates, clock: trio.testing.MockClock) -> None:
    async def hang(stream: trio.abc.Stream) -> None:
        greeted.set()
        while await stream.receive_some():
            pass
        left.set()

    transport = Etcd3Py(tls=TlsFiles(str(certificates.ca)), connect=30)
    async with trio.open_nursery() as nursery:
        listeners = await nursery.start(partial(trio.serve_tcp, hang, 0, host="127.0.0.1"))
        async with client(Endpoint("127.0.0.1", listeners[0].socket.getsockname()[1], tls=True), transport) as talker:
            for end in (partial(clock.jump, 30), transport.aclose):
                greeted, left = trio.Event(), trio.Event()
                async with trio.open_nursery() as calls:

                    async def unsent() -> None:
                        assert isinstance(await talker.fails(within=100), NotSent)

                    calls.start_soon(unsent)
                    await greeted.wait()
                    await eventually(busy_threads)
                    if (ending := end()) is not None:
                        await ending
                await left.wait()
                assert busy_threads() == 0
        nursery.cancel_scope.cancel()


# -- real servers


@pytest.fixture(params=["etcd_default", "etcd_alternate"])
def server(request: pytest.FixtureRequest) -> EtcdServer:
    found: EtcdServer = request.getfixturevalue(request.param)
    return found


def at(server: EtcdServer) -> Endpoint:
    return Endpoint("127.0.0.1", server.port)


async def test_calls_and_a_watch_of_a_real_server(server: EtcdServer) -> None:
    async with client(at(server), Etcd3Py()) as talker:
        key = {"key": b64(b"etcd3py/\xff")}
        async with talker.stream(json.dumps({"create_request": key}).encode()) as chunks:
            assert b'"created":true' in await chunks.receive()
            written = json.dumps(key | {"value": b64(b"\0" * 100_000)}).encode()
            await talker.call("/v3/kv/put", written, kind="write")
            event = b""
            while b64(b"\0" * 100_000).encode() not in event:
                event += await chunks.receive()
        found = json.loads(await talker.call("/v3/kv/range", json.dumps(key).encode()))
        assert found["kvs"][0]["value"] == b64(b"\0" * 100_000)
        with pytest.raises(HttpStatusError) as caught:
            await talker.call("/v3/lease/revoke", b'{"ID":"12345"}', kind="write")
        assert json.loads(caught.value.body)["code"] == 5


async def test_a_server_that_hangs_takes_no_thread_from_other_calls() -> None:
    transport = Etcd3Py(connections=2)
    with EtcdServer() as server:
        async with client(at(server), transport) as talker:
            granted = json.loads(await talker.call("/v3/lease/grant", b'{"TTL":60}', kind="write"))
            keepalive = partial(talker.call, "/v3/lease/keepalive", b'{"ID":"%s"}' % granted["ID"].encode())
            server.pause()
            for _ in range(scaled(5, 30)):
                async with trio.open_nursery() as nursery:
                    for _ in range(2):
                        nursery.start_soon(partial(keepalive, kind="keepalive"))
                    await eventually(lambda: busy_threads() == 2)
                    nursery.cancel_scope.cancel()
            async with trio.open_nursery() as nursery:

                async def renew() -> None:
                    assert b'"TTL":"60"' in await keepalive(kind="keepalive", within=30)

                nursery.start_soon(renew)
                await eventually(lambda: busy_threads() == 1)  # the call is running in a thread
                server.resume()


async def test_client_recovers_after_a_server_restart() -> None:
    with EtcdServer() as server:
        async with client(at(server), Etcd3Py()) as talker, trio.open_nursery() as nursery:
            async with talker.stream(b'{"create_request":{"key":"aw=="}}') as chunks:
                await chunks.receive()
                await talker.call()
                server.pause()
                nursery.start_soon(talker.fails)
                await eventually(lambda: busy_threads() == 1)
                server.kill()
                with pytest.raises(SentUnanswered):
                    await chunks.receive()
            assert isinstance(await talker.fails(), NotSent)
            server.launch()
            await server.ready()
            assert b"raft_term" in await talker.call()
