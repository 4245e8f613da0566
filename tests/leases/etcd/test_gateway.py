"""The native transport: connection pooling, limits and TLS."""

import ssl
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest
import trio
import trio.testing

from actors.testing import eventually
from leases import _errors
from leases._errors import NotSent
from leases._net._endpoint import Endpoint, TlsFiles
from leases.etcd._gateway import Gateway
from leases.etcd._http import H11Connection
from leases.etcd._protocol import HttpStatusError, SentUnanswered
from tests.leases._certificates import Certificates
from tests.leases._etcd import EtcdServer

from ._fake_server import Peer, Request, answer, chunked, sending

ENDPOINT = Endpoint("etcd.test", 2379)


async def call(gateway: Gateway, endpoint: Endpoint = ENDPOINT, *, within: float = 5.0) -> bytes:
    deadline = trio.current_time() + within
    return await gateway.call(endpoint, "/v3/kv/range", b"{}", kind="read", token=None, deadline=deadline)


@asynccontextmanager
async def over_memory(peer: Peer, **options: int) -> AsyncGenerator[Gateway]:
    async with trio.open_nursery() as nursery:
        gateway = Gateway(dial=peer.dial(nursery), **options)
        yield gateway
        await gateway.aclose()
        nursery.cancel_scope.cancel()


async def test_connections_are_bounded_and_more_calls_wait(autojump_clock: trio.testing.MockClock) -> None:
    async def slow(request: Request, stream: trio.abc.Stream) -> None:
        await trio.sleep(1)
        await stream.send_all(answer(b"ok"))

    peer = Peer(slow)
    async with over_memory(peer, connections=3) as gateway:
        async with trio.open_nursery() as nursery:
            for _ in range(9):
                nursery.start_soon(call, gateway)
        assert peer.connections == 3
        assert trio.current_time() == pytest.approx(3, abs=0.1)


async def test_pool_timeout_is_classified_as_not_sent(autojump_clock: trio.testing.MockClock) -> None:
    async with over_memory(Peer(sending()), connections=1) as gateway, trio.open_nursery() as nursery:
        nursery.start_soon(partial(_swallow, gateway, within=10))
        await trio.testing.wait_all_tasks_blocked()
        with pytest.raises(NotSent):
            await call(gateway, within=2)
        assert trio.current_time() == pytest.approx(2)


async def _swallow(gateway: Gateway, within: float) -> None:
    with pytest.raises(SentUnanswered):
        await call(gateway, within=within)


async def test_response_timeout_is_classified_as_sent(autojump_clock: trio.testing.MockClock) -> None:
    peer = Peer(sending())
    async with over_memory(peer) as gateway:
        with pytest.raises(SentUnanswered) as caught:
            await call(gateway, within=2)
        assert trio.current_time() == pytest.approx(2)
        assert not caught.value.reused
        await eventually(lambda: peer.open == 0)  # its connection was closed


async def test_canceled_call_closes_its_connection_and_frees_its_slot(
    autojump_clock: trio.testing.MockClock,
) -> None:
    peer = Peer(sending(None, then=answer(b"ok")))
    async with over_memory(peer, connections=1) as gateway:
        with trio.move_on_after(1) as scope:
            await call(gateway)
        assert scope.cancelled_caught
        assert await call(gateway) == b"ok"
        assert peer.connections == 2
        await eventually(lambda: peer.open == 1)


async def test_an_error_answer_keeps_the_connection_and_a_broken_one_does_not() -> None:
    peer = Peer(
        sending(answer(b"e", "400 Bad Request"), b"HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n", answer(b"ok"))
    )
    async with over_memory(peer) as gateway:
        with pytest.raises(HttpStatusError):
            await call(gateway)
        with pytest.raises(SentUnanswered):
            await call(gateway)
        assert peer.connections == 1
        assert await call(gateway) == b"ok"
        assert peer.connections == 2


async def test_reset_discards_pooled_connections() -> None:
    go = trio.Event()

    async def behave(request: Request, stream: trio.abc.Stream) -> None:
        if request.connection == 1:
            await go.wait()
        await stream.send_all(answer(b"ok"))

    peer = Peer(behave)
    async with over_memory(peer) as gateway:
        async with trio.open_nursery() as nursery:
            peer.connections = 1
            nursery.start_soon(call, gateway)  # under way
            await trio.testing.wait_all_tasks_blocked()
            await call(gateway)  # idle
            await gateway.reset(ENDPOINT)
            go.set()  # the in-flight call continues
        await eventually(lambda: peer.open == 0)
        await call(gateway)
        assert peer.connections == 4


async def test_a_connection_that_was_idle_for_long_is_not_used(autojump_clock: trio.testing.MockClock) -> None:
    peer = Peer(sending(then=answer(b"ok")))
    async with over_memory(peer, idle=30) as gateway:
        await call(gateway)
        await trio.sleep(29)
        await call(gateway)
        assert peer.connections == 1
        await trio.sleep(31)
        await call(gateway)
        assert peer.connections == 2


async def test_connect_timeout(autojump_clock: trio.testing.MockClock) -> None:
    async def never(endpoint: Endpoint) -> trio.abc.Stream:
        await trio.sleep_forever()
        raise AssertionError

    with pytest.raises(NotSent):
        await call(Gateway(dial=never), within=3)
    assert trio.current_time() == pytest.approx(3)


async def test_streams_have_connections_of_their_own_and_are_bounded(autojump_clock: trio.testing.MockClock) -> None:
    peer = Peer(sending(then=chunked(b"first", end=False)))
    async with over_memory(peer, streams=1, connections=1) as gateway:
        soon = trio.current_time() + 1
        async with gateway.stream(ENDPOINT, "/v3/watch", b"{}", token=None, deadline=soon) as chunks:
            assert await chunks.receive() == b"first"
            await trio.sleep(5)  # the timeout applied only to opening the stream
            peer.behave = sending(then=answer(b"ok"))
            assert await call(gateway) == b"ok"
            with pytest.raises(NotSent):
                async with gateway.stream(ENDPOINT, "/v3/watch", b"{}", token=None, deadline=trio.current_time() + 1):
                    raise AssertionError
        await eventually(lambda: peer.open == 1)  # the stream is closed, the call's connection kept
        peer.behave = sending()
        with pytest.raises(SentUnanswered):
            async with gateway.stream(ENDPOINT, "/v3/watch", b"{}", token=None, deadline=trio.current_time() + 1):
                raise AssertionError
        await eventually(lambda: peer.open == 1)


async def test_invalid_token_is_not_in_the_traceback() -> None:
    stream, _ = trio.testing.memory_stream_pair()
    token = "\n".join(["hunter2"] * 2)
    with pytest.raises(NotSent) as caught:
        await H11Connection(stream, Endpoint("127.0.0.1", 1)).call("/", b"", token)
    assert (caught.value.__cause__, caught.value.__context__) == (None, None)
    assert "hunter2" not in str(caught.value)


# -- TLS


@asynccontextmanager
async def over_tls(peer: Peer, context: ssl.SSLContext) -> AsyncGenerator[Endpoint]:
    async with trio.open_nursery() as nursery:

        async def serve(stream: trio.abc.Stream) -> None:
            await peer.serve(trio.SSLStream(stream, context, server_side=True, https_compatible=True))

        listeners = await nursery.start(partial(trio.serve_tcp, serve, 0, host="127.0.0.1"))
        yield Endpoint("127.0.0.1", listeners[0].socket.getsockname()[1], tls=True)
        nursery.cancel_scope.cancel()


def server_side(certificates: Certificates, *names: str, clients: Certificates | None = None) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    pair = certificates.server(*names)
    context.load_cert_chain(pair.cert, pair.key)
    context.set_alpn_protocols(["h2", "http/1.1"])
    if clients is not None:
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(clients.ca)
    return context


async def refused(endpoint: Endpoint, files: TlsFiles | None) -> _errors.CertificateRefused:
    gateway = Gateway(tls=files)
    with pytest.raises(NotSent) as caught:
        await call(gateway, endpoint)
    await gateway.aclose()
    error = caught.value.error
    assert isinstance(error, _errors.CertificateRefused)
    assert error.endpoint == str(endpoint)
    return error


async def test_tls_with_the_right_authority(certificates: Certificates) -> None:
    peer = Peer(sending(then=answer(b"ok")))
    gateway = Gateway(tls=TlsFiles(ca=str(certificates.ca)))
    async with over_tls(peer, server_side(certificates)) as endpoint:
        for _ in range(3):
            assert await call(gateway, endpoint) == b"ok"
        assert peer.connections == 1
        await gateway.aclose()


async def test_a_certificate_that_does_not_verify_is_refused(certificates: Certificates) -> None:
    peer = Peer(sending(then=answer(b"ok")))
    async with over_tls(peer, server_side(certificates)) as endpoint:
        assert "failed verification" in (await refused(endpoint, None)).problem
        await refused(endpoint, TlsFiles(ca=str(Certificates().ca)))
    async with over_tls(peer, server_side(certificates, "other.test")) as endpoint:
        assert "127.0.0.1" in (await refused(endpoint, TlsFiles(ca=str(certificates.ca)))).problem
    assert peer.requests == []


async def test_client_certificates(certificates: Certificates) -> None:
    peer = Peer(sending(then=answer(b"ok")))
    ca = str(certificates.ca)
    pair, others = certificates.client(), Certificates()
    wrong = others.client()
    context = server_side(certificates, clients=certificates)
    context.maximum_version = ssl.TLSVersion.TLSv1_2  # unlike etcd, a Trio server sends no alert with TLS 1.3
    async with over_tls(peer, context) as endpoint:
        gateway = Gateway(tls=TlsFiles(ca, str(pair.cert), str(pair.key)))
        assert await call(gateway, endpoint) == b"ok"
        await gateway.aclose()
        await refused(endpoint, TlsFiles(ca))
        await refused(endpoint, TlsFiles(ca, str(wrong.cert), str(wrong.key)))
    assert len(peer.requests) == 1


async def test_server_without_tls(certificates: Certificates) -> None:
    async def unresponsive(stream: trio.abc.Stream) -> None:
        await stream.receive_some()
        await stream.aclose()

    async def plain(stream: trio.abc.Stream) -> None:
        await stream.receive_some()
        await stream.send_all(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        await stream.receive_some()

    for behave in (unresponsive, plain):
        async with trio.open_nursery() as nursery:
            listeners = await nursery.start(partial(trio.serve_tcp, behave, 0, host="127.0.0.1"))
            endpoint = Endpoint("127.0.0.1", listeners[0].socket.getsockname()[1], tls=True)
            assert "TLS" in (await refused(endpoint, TlsFiles(ca=str(certificates.ca)))).problem
            nursery.cancel_scope.cancel()


async def test_invalid_certificate_files(certificates: Certificates, tmp_path: Path) -> None:
    pair, other = certificates.client(), certificates.client("other")
    nonsense = str(tmp_path / "nonsense")
    await trio.Path(nonsense).write_text("nonsense")
    ca = str(certificates.ca)
    async with over_tls(Peer(sending()), server_side(certificates)) as endpoint:
        assert "/no/such" in (await refused(endpoint, TlsFiles(ca="/no/such"))).problem
        await refused(endpoint, TlsFiles(ca=nonsense))
        await refused(endpoint, TlsFiles(ca, nonsense, nonsense))
        await refused(endpoint, TlsFiles(ca, str(pair.cert), str(other.key)))


async def test_closing_ends_a_call_over_tls(certificates: Certificates) -> None:
    peer = Peer(sending())
    gateway = Gateway(tls=TlsFiles(ca=str(certificates.ca)))
    async with over_tls(peer, server_side(certificates)) as endpoint, trio.open_nursery() as nursery:

        async def waiting() -> None:
            with pytest.raises(SentUnanswered):
                await call(gateway, endpoint)

        nursery.start_soon(waiting)
        await eventually(lambda: peer.requests)
        await gateway.aclose()


async def test_tls_to_a_real_plaintext_server(etcd_default: EtcdServer, certificates: Certificates) -> None:
    await refused(Endpoint("127.0.0.1", etcd_default.port, tls=True), TlsFiles(str(certificates.ca)))
