"""Behavior that the native transport and the etcd3-py transport share."""

import os
import threading
import traceback
from functools import partial
from pathlib import Path

import pytest
import trio
import trio.testing

from actors.testing import eventually
from leases import _errors
from leases._errors import NotSent
from leases._net._endpoint import Endpoint, TlsFiles
from leases.etcd._etcd3py import Etcd3Py
from leases.etcd._gateway import Gateway
from leases.etcd._http import MAX_ERROR_SIZE
from leases.etcd._protocol import HttpStatusError, ResponseTooLarge, SentUnanswered
from tests._ports import free_port
from tests._scale import scaled
from tests.leases._certificates import Certificates
from tests.leases._etcd import Binary, EtcdServer

from ._client import busy_threads, client, talking
from ._fake_server import Peer, answer, chunked, sending

Transport = type[Gateway] | type[Etcd3Py]


@pytest.fixture(params=[Gateway, Etcd3Py])
def transport(request: pytest.FixtureRequest) -> Transport:
    return request.param


def sending_and_closing(data: bytes) -> Peer:
    async def behave(request: object, stream: trio.abc.Stream) -> None:
        await stream.send_all(data)
        await stream.aclose()

    return Peer(behave)


async def test_sequential_requests_share_a_connection(transport: Transport) -> None:
    peer = Peer(sending(answer(b"one"), chunked(b"t", b"wo"), answer(b"")))
    async with talking(peer, transport()) as client:
        assert await client.call(body=b'{"key":"YQ=="}', token="secret.1") == b"one"
        assert await client.call("/v3/kv/put", b"" if transport is Gateway else b"{}") == b"two"
        assert await client.call("/v3/kv/put") == b""
    first, second, _ = peer.requests
    assert (first.path, first.body) == ("/v3/kv/range", b'{"key":"YQ=="}')
    assert first.headers.pop("accept-encoding", "identity") == "identity"
    assert first.headers == {
        "host": str(client.endpoint),
        "user-agent": "tenure",
        "content-type": "application/json",
        "content-length": "14",
        "authorization": "secret.1",
    }
    assert (second.path, second.body) == ("/v3/kv/put", b"" if transport is Gateway else b"{}")
    assert "authorization" not in second.headers
    assert peer.connections == 1


async def test_invalid_token_is_not_sent(transport: Transport) -> None:
    peer = Peer(sending(then=answer(b"ok")))
    async with talking(peer, transport()) as client:
        for token in ["se\r\ncret"] if transport is Gateway else ["se\r\ncret", "\N{SNOWMAN}cret"]:
            with pytest.raises(NotSent) as caught:
                await client.call(token=token)
            assert "cret" not in str(caught.value)
            if transport is Etcd3Py:  # The native transport chains h11's error, which quotes the header.
                assert "cret" not in "".join(traceback.format_exception(caught.value))
        assert await client.call() == b"ok"
    assert len(peer.requests) == 1


async def test_error_response_is_passed_through(transport: Transport) -> None:
    body = b'{"code":16,"message":"etcdserver: invalid auth token"}'  # of etcd 3.6
    elsewhere = answer(b"", "307 Temporary Redirect", "Location: /v3/elsewhere")
    peer = Peer(sending(answer(body, "401 Unauthorized"), elsewhere, answer(b"ok")))
    async with talking(peer, transport()) as client:
        for status, found in ((401, body), (307, b"")):
            with pytest.raises(HttpStatusError) as caught:
                await client.call(token="secret.1")
            assert (caught.value.status, caught.value.body) == (status, found)
            assert "secret" not in repr(caught.value)
            assert "token" not in str(caught.value)
        assert await client.call() == b"ok"
    assert [request.path for request in peer.requests] == ["/v3/kv/range"] * 3
    assert peer.connections == 1


MALFORMED = [
    (b"", "closed before the response"),
    (b"HTT", "closed in the middle"),
    (b"HTTP/1.1 200 OK\r\nContent-Le", "closed in the middle"),
    (answer(b"whole")[:-1], "closed in the middle"),
    (chunked(b"piece", end=False), "closed in the middle"),
    (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", "not valid HTTP"),
    (b"HTTP/1.1 200 OK\r\nX: " + b"x" * 100_000, "not valid HTTP"),
    (b"HTTP/1.1 102 Processing\r\n\r\n" * 20, "not valid HTTP"),
]


@pytest.mark.parametrize(
    ("transport", "data", "problem"),
    [
        *((transport, *case) for transport in (Gateway, Etcd3Py) for case in MALFORMED),
        (Gateway, b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab", "not valid HTTP"),
        (Etcd3Py, b"HTTP/1.1 102 Processing\r\n\r\n" + answer(b"ok"), "not valid HTTP"),
    ],
    ids=lambda value: repr(value[:40]) if isinstance(value, bytes) else None,
)
async def test_truncated_or_malformed_response_has_unknown_outcome(
    transport: Transport, data: bytes, problem: str
) -> None:
    async with talking(sending_and_closing(data), transport()) as client:
        error = await client.fails()
        assert isinstance(error, SentUnanswered)
        assert problem in error.problem
        assert error.error is None
        assert not error.reused


@pytest.mark.parametrize(
    "data", [b"-ERR unknown command\r\n", b"\x00\x00\x06\x04\x00\x00\x00\x00\x00\n", b"SSH-2.0-x\r\n"]
)
async def test_non_http_server_is_not_a_store(transport: Transport, data: bytes) -> None:
    if transport is Gateway:
        data += b"\n" * 20  # h11 parses nothing before a blank line
    for peer in (sending_and_closing(data), Peer(sending(data))):
        async with talking(peer, transport()) as client:
            error = await client.fails()
            assert isinstance(error, SentUnanswered)
            assert isinstance(error.error, _errors.NotAStore)
            assert error.error.endpoint == str(client.endpoint)


async def test_garbage_after_valid_responses_is_not_a_wrong_server(transport: Transport) -> None:
    async with talking(Peer(sending(answer(b"one"), b"garbage\r\n\r\n")), transport()) as client:
        await client.call()
        error = await client.fails()
        assert isinstance(error, SentUnanswered)
        assert error.error is None
        assert not error.reused


async def test_response_size_is_bounded(transport: Transport, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in ("_http", "_etcd3py_session"):
        monkeypatch.setattr(f"leases.etcd.{module}.MAX_RESPONSE_SIZE", 100)
    long = [answer(b"x" * 101), chunked(b"x" * 60, b"x" * 41), b"HTTP/1.0 200 OK\r\n\r\n" + b"x" * 101]
    async with talking(Peer(sending(*long, answer(b"x" * 100))), transport()) as client:
        for _ in long:
            error = await client.fails()
            assert isinstance(error, ResponseTooLarge)
            assert error.limit == 100
        assert await client.call() == b"x" * 100


async def test_error_body_is_truncated(transport: Transport) -> None:
    async with talking(
        Peer(sending(then=answer(b"e" * (MAX_ERROR_SIZE + 1), "500 Internal Server Error"))), transport()
    ) as client:
        for opening in (client.call, client.stream().__aenter__):
            with pytest.raises(HttpStatusError) as caught:
                await opening()
            assert (caught.value.status, caught.value.body) == (500, b"e" * MAX_ERROR_SIZE)


@pytest.mark.parametrize(
    "data",
    [
        answer(b"last", "200 OK", "Connection: close"),
        b"HTTP/1.0 200 OK\r\nContent-Length: 4\r\n\r\nlast",
        answer(b"last") + answer(b"what nobody asked for"),
    ],
)
async def test_connection_closed_by_its_response_is_not_reused(transport: Transport, data: bytes) -> None:
    peer = Peer(sending(then=data))  # the server keeps the connection open
    async with talking(peer, transport()) as client:
        for number in (1, 2):
            assert await client.call() == b"last"
            assert peer.connections == number


async def test_response_without_a_length_ends_with_its_connection(transport: Transport) -> None:
    peer = sending_and_closing(b"HTTP/1.0 200 OK\r\n\r\nlast")
    async with talking(peer, transport()) as client:
        for number in (1, 2):
            assert await client.call() == b"last"
            assert peer.connections == number


async def test_pooled_connection_closed_by_the_server(transport: Transport) -> None:
    async def behave(request: object, stream: trio.abc.Stream) -> None:
        if len(peer.requests) != 2:
            await stream.send_all(answer(b"ok"))
        if len(peer.requests) > 1:
            await stream.aclose()

    peer = Peer(behave)
    async with talking(peer, transport()) as client:
        assert await client.call() == b"ok"
        error = await client.fails()  # the connection closed as the request arrived
        assert isinstance(error, SentUnanswered)
        assert error.reused
        assert await client.call() == b"ok"
        await eventually(lambda: peer.open == 0)
        assert await client.call() == b"ok"  # this close was detected before reuse
        assert (len(peer.requests), peer.connections) == (4, 3)


async def test_connection_refusal_is_classified_as_not_sent(transport: Transport) -> None:
    endpoint = Endpoint("127.0.0.1", free_port())
    async with client(endpoint, transport()) as talker:
        error = await talker.fails()
        assert isinstance(error, NotSent)
        assert "refused" in error.problem
        assert error.error is None


async def test_close_fails_requests_in_flight(transport: Transport) -> None:
    peer = Peer(sending(then=chunked(b"first", end=False)))
    async with talking(peer, transport()) as client, trio.open_nursery() as nursery:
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


async def test_open_and_close_leak_nothing(transport: Transport) -> None:
    peer = Peer(sending())

    async def once(endpoint: Endpoint) -> None:
        peer.behave = sending(answer(b"ok"), chunked(b"x", end=False))
        async with client(endpoint, transport()) as talker:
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
        for _ in range(scaled(10, 100)):
            await once(endpoint)
        assert len(os.listdir("/proc/self/fd")) <= files
        assert threading.active_count() <= threads


@pytest.mark.parametrize("data", [chunked(b"one", end=False), answer(b"one more")[:-5]])
async def test_stream_breaks_between_receives(transport: Transport, data: bytes) -> None:
    go = trio.Event()

    async def behave(request: object, stream: trio.abc.Stream) -> None:
        await stream.send_all(data)
        await go.wait()
        await stream.aclose()

    peer = Peer(behave)
    async with talking(peer, transport()) as client, client.stream() as chunks:
        assert await chunks.receive() == b"one"
        with trio.move_on_after(0.01):
            await chunks.receive()
        go.set()
        await eventually(lambda: peer.open == 0)
        for _ in range(3):
            with pytest.raises(SentUnanswered):
                await chunks.receive()


@pytest.mark.parametrize("binary", ["default", "alternate"])
async def test_tls_of_a_real_server(
    transport: Transport, binary: Binary, certificates: Certificates, slow_clock: trio.testing.MockClock
) -> None:
    # No timeout should expire. The connection timeout of etcd3-py counts real seconds, whatever the clock.
    patient = partial(transport, connect=30.0)
    ca, others = str(certificates.ca), Certificates()
    pair, wrong = certificates.client(), others.client()
    with EtcdServer(binary, tls=certificates, client_certificates=True) as server:
        endpoint = Endpoint("127.0.0.1", server.port, tls=True)
        async with client(endpoint, patient(tls=TlsFiles(ca, str(pair.cert), str(pair.key)))) as talker:
            for _ in range(5):
                assert b"raft_term" in await talker.call()
            if transport is Gateway:
                assert len(talker.transport._open) == 1  # over one connection
            async with talker.stream(b'{"create_request":{"key":"aw=="}}') as chunks:
                assert b"created" in await chunks.receive()
        for files in (
            None,
            TlsFiles(ca),
            TlsFiles(ca, str(wrong.cert), str(wrong.key)),
            TlsFiles(str(others.ca), str(pair.cert), str(pair.key)),
            TlsFiles("/no/such"),
        ):
            async with client(endpoint, patient(tls=files)) as talker:
                error = await talker.fails()
                assert isinstance(error, NotSent), files
                assert isinstance(error.error, _errors.CertificateRefused)
                assert error.error.endpoint == str(endpoint)
        if transport is Gateway:  # A TLS server does not respond to plaintext.
            async with client(Endpoint("127.0.0.1", server.port), patient()) as talker:
                error = await talker.fails()
                assert isinstance(error, SentUnanswered)
                assert "TLS" in error.problem


async def test_replaced_certificates_are_read_after_a_refusal(
    transport: Transport, certificates: Certificates, tmp_path: Path
) -> None:
    ca, others = tmp_path / "ca", Certificates()
    ca.write_bytes(others.ca.read_bytes())
    with EtcdServer(tls=certificates) as server:
        async with client(Endpoint("127.0.0.1", server.port, tls=True), transport(tls=TlsFiles(str(ca)))) as talker:
            assert isinstance(await talker.fails(), NotSent)
            ca.write_bytes(certificates.ca.read_bytes())
            assert b"raft_term" in await talker.call()


@pytest.mark.system
async def test_client_certificate_is_read_again_after_the_server_rejects_it(
    transport: Transport, certificates: Certificates, tmp_path: Path
) -> None:
    file, others = tmp_path / "client.pem", Certificates()
    wrong, right = others.client(), certificates.client()
    file.write_bytes(wrong.cert.read_bytes() + wrong.key.read_bytes())
    with EtcdServer(tls=certificates, client_certificates=True) as server:
        files = TlsFiles(str(certificates.ca), str(file))
        async with client(Endpoint("127.0.0.1", server.port, tls=True), transport(tls=files)) as talker:
            assert "rejected the client certificate" in str(await talker.fails())
            file.write_bytes(right.cert.read_bytes() + right.key.read_bytes())
            assert b"raft_term" in await talker.call()
