"""The etcd3-py transport: failure classification and thread cleanup."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import threading
import traceback
import types
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING

import pytest
import trio
import trio.testing

from actors.testing import eventually
from leases import Etcd3PyMissing, _errors
from leases._net._endpoint import Endpoint, TlsFiles
from leases._net._errors import NotSent
from leases.etcd import _etcd3py, _etcd3py_session
from leases.etcd._etcd3py import Etcd3Py
from leases.etcd._http import MAX_ERROR_SIZE
from leases.etcd._protocol import HttpStatusError, ResponseTooLarge, SentUnanswered
from tests._ports import free_port
from tests.leases._certificates import Certificates
from tests.leases._etcd import EtcdServer

from ._fake_server import Peer, answer, b64, chunked, sending

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator
    from contextlib import AbstractAsyncContextManager
    from pathlib import Path

    from leases.etcd._protocol import CallKind, ResponseStream
    from tests.leases._etcd import Binary

SOON = 5.0
LARGE = b'"%s"' % (b"x" * 16_000_000)
"""A body larger than all socket buffers."""


class Client:
    """A convenience wrapper around a transport to one endpoint."""

    def __init__(self, endpoint: Endpoint, transport: Etcd3Py) -> None:
        self.endpoint = endpoint
        self.transport = transport

    async def call(
        self,
        path: str = "/v3/kv/range",
        body: bytes = b'{"key":"aw=="}',
        *,
        kind: CallKind = "read",
        token: str | None = None,
        within: float = SOON,
    ) -> bytes:
        deadline = trio.current_time() + within
        return await self.transport.call(self.endpoint, path, body, kind=kind, token=token, deadline=deadline)

    def stream(self, body: bytes = b"{}", *, within: float = SOON) -> AbstractAsyncContextManager[ResponseStream]:
        deadline = trio.current_time() + within
        return self.transport.stream(self.endpoint, "/v3/watch", body, token=None, deadline=deadline)

    async def fails(self, *, kind: CallKind = "read", within: float = SOON) -> NotSent | SentUnanswered:
        """Make a call that gets no response, and return its error."""
        with pytest.raises((NotSent, SentUnanswered)) as caught:
            await self.call(kind=kind, within=within)
        return caught.value


@asynccontextmanager
async def client(endpoint: Endpoint, transport: Etcd3Py | None = None) -> AsyncGenerator[Client, None]:
    transport = transport or Etcd3Py()
    try:
        yield Client(endpoint, transport)
    finally:
        await transport.aclose()
    assert busy_threads() == 0


@asynccontextmanager
async def talking(peer: Peer, transport: Etcd3Py | None = None) -> AsyncGenerator[Client, None]:
    async with peer.listening() as endpoint, client(endpoint, transport) as talker:
        yield talker


def busy_threads() -> int:
    """Count the threads that are in a call, including abandoned ones."""
    return sum(
        any(frame.f_code.co_filename == _etcd3py_session.__file__ for frame, _ in traceback.walk_stack(top))
        for top in sys._current_frames().values()
    )


def sending_and_closing(data: bytes) -> Peer:
    async def behave(request: object, stream: trio.abc.Stream) -> None:
        await stream.send_all(data)
        await stream.aclose()

    return Peer(behave)


@pytest.fixture
def clock(mock_clock: trio.testing.MockClock) -> trio.testing.MockClock:
    """Return a clock that runs in real time and can also jump."""
    mock_clock.rate = 1.0
    return mock_clock


# ---------------------------------------------------------------- requests


async def test_sequential_requests_share_a_connection() -> None:
    peer = Peer(sending(answer(b"one"), chunked(b"t", b"wo"), answer(b"")))
    async with talking(peer) as client:
        assert await client.call(body=b'{"key":"YQ=="}', token="secret.1") == b"one"
        assert await client.call("/v3/kv/put") == b"two"
        assert await client.call("/v3/kv/put") == b""
    first, second, _ = peer.requests
    assert (first.path, first.body) == ("/v3/kv/range", b'{"key":"YQ=="}')
    assert first.headers == {
        "host": str(client.endpoint),
        "user-agent": "tenure",
        "content-type": "application/json",
        "content-length": "14",
        "authorization": "secret.1",
        "accept-encoding": "identity",
    }
    assert second.path == "/v3/kv/put"
    assert "authorization" not in second.headers
    assert peer.connections == 1


async def test_ipv6_address() -> None:
    peer = Peer(sending(then=answer(b"ok")))
    async with trio.open_nursery() as nursery:
        listeners = await nursery.start(partial(trio.serve_tcp, peer.serve, 0, host="::1"))
        port = listeners[0].socket.getsockname()[1]
        async with client(Endpoint("::1", port)) as talker:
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
    async with talking(peer) as client:
        for _ in range(2):
            assert await client.call() == b"ok"
    for request in peer.requests:
        assert not {"authorization", "cookie"} & set(request.headers)


async def test_invalid_token_is_not_sent() -> None:
    peer = Peer(sending(then=answer(b"ok")))
    async with talking(peer) as client:
        for token in ("se\r\ncret", "\N{SNOWMAN}cret"):
            with pytest.raises(NotSent) as caught:
                await client.call(token=token)
            assert "cret" not in "".join(traceback.format_exception(caught.value))
        assert await client.call() == b"ok"
    assert len(peer.requests) == 1


# ---------------------------------------------------------------- answers


async def test_error_response_is_passed_through() -> None:
    body = b'{"code":16,"message":"etcdserver: invalid auth token"}'  # of etcd 3.6
    elsewhere = answer(b"", "307 Temporary Redirect", "Location: /v3/elsewhere")
    peer = Peer(sending(answer(body, "401 Unauthorized"), elsewhere, answer(b"ok")))
    async with talking(peer) as client:
        for status, found in ((401, body), (307, b"")):
            with pytest.raises(HttpStatusError) as caught:
                await client.call()
            assert (caught.value.status, caught.value.body) == (status, found)
        assert await client.call() == b"ok"
    assert [request.path for request in peer.requests] == ["/v3/kv/range"] * 3
    assert peer.connections == 1


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (b"", "closed before the response"),
        (b"HTT", "closed in the middle"),
        (b"HTTP/1.1 200 OK\r\nContent-Le", "closed in the middle"),
        (answer(b"whole")[:-1], "closed in the middle"),
        (chunked(b"piece", end=False), "closed in the middle"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", "not valid HTTP"),
        (b"HTTP/1.1 200 OK\r\nX: " + b"x" * 100_000, "not valid HTTP"),
        (b"HTTP/1.1 102 Processing\r\n\r\n" + answer(b"ok"), "not valid HTTP"),
    ],
)
async def test_truncated_or_malformed_response_has_unknown_outcome(data: bytes, problem: str) -> None:
    async with talking(sending_and_closing(data)) as client:
        error = await client.fails()
        assert isinstance(error, SentUnanswered)
        assert problem in error.problem
        assert error.error is None
        assert not error.reused


@pytest.mark.parametrize(
    "data", [b"-ERR unknown command\r\n", b"\x00\x00\x06\x04\x00\x00\x00\x00\x00\n", b"SSH-2.0-x\r\n"]
)
async def test_non_http_server_is_not_a_store(data: bytes) -> None:
    for peer in (sending_and_closing(data), Peer(sending(data))):
        async with talking(peer) as client:
            error = await client.fails()
            assert isinstance(error, SentUnanswered)
            assert isinstance(error.error, _errors.NotAStore)
            assert error.error.endpoint == str(client.endpoint)


async def test_garbage_after_valid_responses_is_not_a_wrong_server() -> None:
    async with talking(Peer(sending(answer(b"one"), b"garbage\r\n\r\n"))) as client:
        await client.call()
        error = await client.fails()
        assert isinstance(error, SentUnanswered)
        assert error.error is None
        assert not error.reused


async def test_response_size_is_bounded() -> None:
    long = [answer(b"x" * 101), chunked(b"x" * 60, b"x" * 41), b"HTTP/1.0 200 OK\r\n\r\n" + b"x" * 101]
    async with talking(Peer(sending(*long, answer(b"x" * 100))), Etcd3Py(max_response_size=100)) as client:
        for _ in long:
            error = await client.fails()
            assert isinstance(error, ResponseTooLarge)
            assert error.limit == 100
        assert await client.call() == b"x" * 100


async def test_error_body_is_truncated() -> None:
    async with talking(Peer(sending(then=answer(b"e" * (MAX_ERROR_SIZE + 1), "500 Internal Server Error")))) as client:
        for opening in (client.call, client.stream().__aenter__):
            with pytest.raises(HttpStatusError) as caught:
                await opening()
            assert caught.value.body == b"e" * MAX_ERROR_SIZE


@pytest.mark.parametrize(
    "data",
    [
        answer(b"last", "200 OK", "Connection: close"),
        b"HTTP/1.0 200 OK\r\nContent-Length: 4\r\n\r\nlast",
        answer(b"last") + answer(b"what nobody asked for"),
    ],
)
async def test_connection_closed_by_its_response_is_not_reused(data: bytes) -> None:
    peer = Peer(sending(then=data))  # the server keeps the connection open
    async with talking(peer) as client:
        for number in (1, 2):
            assert await client.call() == b"last"
            assert peer.connections == number


async def test_pooled_connection_closed_by_the_server() -> None:
    async def behave(request: object, stream: trio.abc.Stream) -> None:
        if len(peer.requests) != 2:
            await stream.send_all(answer(b"ok"))
        if len(peer.requests) > 1:
            await stream.aclose()

    peer = Peer(behave)
    async with talking(peer) as client:
        assert await client.call() == b"ok"
        error = await client.fails()  # the connection closed as the request arrived
        assert isinstance(error, SentUnanswered)
        assert error.reused
        assert await client.call() == b"ok"
        await eventually(lambda: peer.open == 0)
        assert await client.call() == b"ok"  # this close was detected before reuse
        assert (len(peer.requests), peer.connections) == (4, 3)


async def test_connection_refusal_is_classified_as_not_sent() -> None:
    endpoint = Endpoint("127.0.0.1", free_port())
    async with client(endpoint) as talker:
        error = await talker.fails()
        assert isinstance(error, NotSent)
        assert "refused" in error.problem
        assert error.error is None


# ---------------------------------------------------------------- threads


async def test_response_timeout(clock: trio.testing.MockClock) -> None:
    async def drip(request: object, stream: trio.abc.Stream) -> None:
        await stream.send_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n")
        while True:
            await stream.send_all(b"x")
            await trio.sleep(0.01)

    for behave in (sending(), drip):
        peer = Peer(behave)
        async with talking(peer) as client, trio.open_nursery() as nursery:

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
            client(Endpoint("127.0.0.1", unresponsive.getsockname()[1])) as talker,
            trio.open_nursery() as nursery,
        ):

            async def stuck() -> None:
                with pytest.raises(SentUnanswered):
                    await talker.call(body=LARGE, kind="write", within=60)

            nursery.start_soon(stuck)
            await eventually(busy_threads)
            clock.jump(60)


async def test_call_kinds_do_not_block_each_other(clock: trio.testing.MockClock) -> None:
    peer = Peer(sending(None, then=answer(b"ok")))
    async with talking(peer, Etcd3Py(limits={"write": 1})) as client, trio.open_nursery() as nursery:
        nursery.start_soon(partial(client.fails, kind="write", within=60))
        await eventually(lambda: peer.requests)
        assert await client.call(kind="keepalive") == b"ok"
        error = await client.fails(kind="write", within=0.1)
        assert isinstance(error, NotSent)
        assert "waiting for a worker thread" in error.problem
        clock.jump(60)


async def test_cancelled_calls_keep_no_thread_and_no_connection() -> None:
    peer = Peer(sending())
    async with talking(peer, Etcd3Py(limits={"read": 3})) as client:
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


async def test_close_fails_requests_in_flight() -> None:
    peer = Peer(sending(then=chunked(b"first", end=False)))
    async with talking(peer) as client, trio.open_nursery() as nursery:
        received = trio.Event()

        async def streaming() -> None:
            async with client.stream() as chunks:
                assert await chunks.receive() == b"first"
                received.set()
                for _ in range(2):
                    with pytest.raises(SentUnanswered):
                        await chunks.receive()

        nursery.start_soon(streaming)
        await received.wait()
        nursery.start_soon(client.fails)
        await eventually(lambda: len(peer.requests) == 2)
        await client.transport.aclose()
        assert busy_threads() == 0
        assert isinstance(await client.fails(), NotSent)
        with pytest.raises(NotSent):
            await client.stream().__aenter__()
        await eventually(lambda: peer.open == 0)
        assert peer.connections == 2


async def test_open_and_close_leak_nothing() -> None:
    peer = Peer(sending())

    async def once(endpoint: Endpoint) -> None:
        peer.behave = sending(answer(b"ok"), chunked(b"x", end=False))
        async with client(endpoint) as talker:
            await talker.call()
            async with talker.stream() as chunks:
                await chunks.receive()
                with trio.move_on_after(0.001):
                    await chunks.receive()
        await eventually(lambda: peer.open == 0)

    async with peer.listening() as endpoint:
        for _ in range(3):
            await once(endpoint)
        files, threads = len(os.listdir("/proc/self/fd")), threading.active_count()
        for _ in range(100):
            await once(endpoint)
        assert len(os.listdir("/proc/self/fd")) <= files
        assert threading.active_count() <= threads


# ---------------------------------------------------------------- streaming responses


async def test_a_cancelled_receive_loses_nothing() -> None:
    go = trio.Event()

    async def behave(request: object, stream: trio.abc.Stream) -> None:
        await stream.send_all(chunked(b"one", end=False))
        await go.wait()
        await stream.send_all(b"3\r\ntwo\r\n5\r\nthr")
        await stream.send_all(b"ee\r\n0\r\n\r\n")

    peer = Peer(behave)
    async with talking(peer) as client, client.stream(b'{"create_request":{}}') as chunks:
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


@pytest.mark.parametrize("data", [chunked(b"one", end=False), answer(b"one more")[:-5]])
async def test_stream_breaks_between_receives(data: bytes) -> None:
    go = trio.Event()

    async def behave(request: object, stream: trio.abc.Stream) -> None:
        await stream.send_all(data)
        await go.wait()
        await stream.aclose()

    peer = Peer(behave)
    async with talking(peer) as client, client.stream() as chunks:
        assert await chunks.receive() == b"one"
        with trio.move_on_after(0.01):
            await chunks.receive()
        go.set()
        await eventually(lambda: peer.open == 0)
        for _ in range(3):
            with pytest.raises(SentUnanswered):
                await chunks.receive()


# ---------------------------------------------------------------- the library


def test_the_library_is_imported_by_the_first_call_only() -> None:
    program = "import sys, leases.etcd._etcd3py as m; m.Etcd3Py(); print({'etcd3', 'requests'} & set(sys.modules))"
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, check=True).stdout == b"set()\n"


async def test_a_missing_library_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    peer = Peer(sending(then=answer(b"ok")))
    async with talking(peer) as client:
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
    async with talking(peer) as client, trio.open_nursery() as nursery:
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


# ---------------------------------------------------------------- TLS


@pytest.fixture(scope="module")
def certificates() -> Certificates:
    return Certificates()


@pytest.mark.parametrize("binary", ["default", "alternate"])
async def test_tls_of_a_real_server(binary: Binary, certificates: Certificates) -> None:
    ca, others = str(certificates.ca), Certificates()
    pair, wrong = certificates.client(), others.client()
    with EtcdServer(binary, tls=certificates, client_certificates=True) as server:
        endpoint = Endpoint("127.0.0.1", server.port, tls=True)
        async with client(endpoint, Etcd3Py(tls=TlsFiles(ca, str(pair.cert), str(pair.key)))) as talker:
            for _ in range(5):
                assert b"raft_term" in await talker.call()
            async with talker.stream(b'{"create_request":{"key":"aw=="}}') as chunks:
                assert b"created" in await chunks.receive()
        for files in (
            None,
            TlsFiles(ca),
            TlsFiles(ca, str(wrong.cert), str(wrong.key)),
            TlsFiles(str(others.ca), str(pair.cert), str(pair.key)),
            TlsFiles("/no/such"),
        ):
            async with client(endpoint, Etcd3Py(tls=files)) as talker:
                error = await talker.fails()
                assert isinstance(error, NotSent), files
                assert isinstance(error.error, _errors.CertificateRefused)
                assert error.error.endpoint == str(endpoint)


async def test_replaced_certificates_are_read_after_a_refusal(certificates: Certificates, tmp_path: Path) -> None:
    ca, others = tmp_path / "ca", Certificates()
    ca.write_bytes(others.ca.read_bytes())
    with EtcdServer(tls=certificates) as server:
        async with client(Endpoint("127.0.0.1", server.port, tls=True), Etcd3Py(tls=TlsFiles(str(ca)))) as talker:
            assert isinstance(await talker.fails(), NotSent)
            ca.write_bytes(certificates.ca.read_bytes())
            assert b"raft_term" in await talker.call()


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


# ---------------------------------------------------------------- real servers


@pytest.fixture(params=["etcd_default", "etcd_alternate"])
def server(request: pytest.FixtureRequest) -> EtcdServer:
    found: EtcdServer = request.getfixturevalue(request.param)
    return found


def at(server: EtcdServer) -> Endpoint:
    return Endpoint("127.0.0.1", server.port)


async def test_calls_and_a_watch_of_a_real_server(server: EtcdServer) -> None:
    async with client(at(server)) as talker:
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
    transport = Etcd3Py(limits={"keepalive": 2})
    with EtcdServer() as server:
        async with client(at(server), transport) as talker:
            granted = json.loads(await talker.call("/v3/lease/grant", b'{"TTL":60}', kind="write"))
            keepalive = partial(talker.call, "/v3/lease/keepalive", b'{"ID":"%s"}' % granted["ID"].encode())
            server.pause()
            for _ in range(30):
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
        async with client(at(server)) as talker, trio.open_nursery() as nursery:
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
