"""`HttpSite`: caching, host and origin checks, security headers and WebSockets."""

from collections.abc import AsyncGenerator, Collection
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio
from wsproto.events import CloseConnection, Ping, Pong, TextMessage

from actors.testing import eventually
from tests.transport.http._client import Reply, talk
from tests.transport.http._websocket import UPGRADE, Closed, Websocket, websocket
from transport import HttpFile, HttpRequest, HttpResponse, HttpServer, HttpSettings, HttpSite
from transport._errors import SocketClosed
from transport._http._socket import HttpSocket

TOKEN = "a-token-that-is-long-enough"
JSON = ("Content-Type: application/json", f"Authorization: Bearer {TOKEN}")


class App:
    """An application that echoes requests and WebSocket messages."""

    def __init__(self) -> None:
        self.closed: list[SocketClosed] = []

    async def echo(self, request: HttpRequest) -> HttpResponse:
        return HttpResponse(200, "text/plain", f"{request.path}?{request.query} {request.body.decode()}".encode())

    async def fails(self, request: HttpRequest) -> HttpResponse:
        raise ValueError(request.path)

    async def repeat(self, socket: HttpSocket) -> None:
        try:
            while True:
                await socket.send(f"{await socket.receive()}!")
        except SocketClosed as exc:
            self.closed.append(exc)
            raise

    async def breaks(self, socket: HttpSocket) -> None:
        raise ValueError(await socket.receive())


@asynccontextmanager
async def serving(
    app: App, *, hosts: Collection[str] = (), token: Path | None = None, write_timeout: float = 2.0
) -> AsyncGenerator[HttpServer]:
    site = HttpSite(
        files={"/": HttpFile("text/html", b"<p>hello")},
        views={"/echo": app.echo, "/fails": app.fails},
        actions={"/do": app.echo},
        talks={"/talk": app.repeat, "/breaks": app.breaks},
        subprotocol="test.v1",
        hosts=hosts,
    )
    settings = HttpSettings(write_timeout=write_timeout)
    pages = {"/livez": lambda: (200, "text/plain", b"live")}
    server = HttpServer(settings, pages=pages, site=site, admin_token_file=token)
    async with trio.open_nursery() as nursery:
        await server.bind()
        nursery.start_soon(server.serve)  # noqa: ASYNC113 (it listens already)
        yield server
        server.close()


async def ask(
    server: HttpServer, path: str, *lines: str, method: str = "GET", host: str = "localhost", body: bytes = b""
) -> Reply:
    length = (f"Content-Length: {len(body)}",) if body else ()
    head = "\r\n".join([f"{method} {path} HTTP/1.1", f"Host: {host}", *lines, *length, "", ""])
    return Reply.of(await talk(server, head.encode() + body))


# -- files and views


async def test_static_file_is_revalidated_by_etag() -> None:
    async with serving(App()) as server:
        first = await ask(server, "/")
        assert (first.status, first.body, first.headers["cache-control"]) == (200, b"<p>hello", "no-cache")
        tag = first.headers["etag"]
        for known in (tag, f'"other", W/{tag}'):
            again = await ask(server, "/", f"If-None-Match: {known}")
            assert (again.status, again.body, again.headers["etag"]) == (304, b"", tag)
        assert (await ask(server, "/", 'If-None-Match: "other"')).status == 200
        assert HttpFile("text/html", b"other").etag != tag


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_responses_have_security_headers() -> None:
    async with serving(App()) as server:
        for path in ("/", "/echo", "/fails"):
            headers = (await ask(server, path)).headers
            policy = headers["content-security-policy"]
            assert "default-src 'none'" in policy
            assert "script-src 'self'" in policy
            assert "frame-ancestors 'none'" in policy
            assert "unsafe" not in policy
            assert headers["x-content-type-options"] == "nosniff"


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_view_receives_the_query_and_its_failure_gets_a_response() -> None:
    async with serving(App()) as server:
        assert (await ask(server, "/echo?a=1&b=%20")).body == b"/echo?a=1&b=%20 "
        assert (await ask(server, "/fails")).status == 500
        assert (await ask(server, "/echo", method="POST")).status == 405
        assert (await ask(server, "/other")).status == 404


# -- host and origin checks


@pytest.mark.parametrize(
    ("host", "status"),
    [
        ("localhost", 200),
        ("LOCALHOST:8080", 200),
        ("127.0.0.1:8080", 200),
        ("10.1.2.3", 200),
        ("[::1]:8080", 200),
        ("shop.example:8080", 200),
        ("evil.example", 421),
        ("shop.ex", 421),
        ("localhost.evil.example:8080", 421),
        ("127.0.0.1.evil.example", 421),
        ("", 421),
    ],
)
async def test_unknown_host_header_is_rejected(host: str, status: int) -> None:
    async with serving(App(), hosts="Shop.example") as server:
        assert (await ask(server, "/", host=host)).status == status
        assert (await ask(server, "/livez", host=host)).status == 200  # probes may send any Host header


@pytest.mark.parametrize(
    ("origin", "status"),
    [
        ("http://localhost:8080", 200),
        ("http://localhost:3000", 403),
        ("https://evil.example", 403),
        ("null", 403),
        ("https://shop.example", 200),
    ],
)
async def test_cross_origin_request_is_rejected(origin: str, status: int) -> None:
    async with serving(App(), hosts=["shop.example"]) as server:
        assert (await ask(server, "/echo", f"Origin: {origin}", host="localhost:8080")).status == status


@pytest.mark.parametrize(
    ("path", "header", "status"),
    [
        ("/", "Accept: */*", 200),
        ("/echo", "Sec-Fetch-Site: same-origin", 200),
        ("/echo", "Sec-Fetch-Site: same-site", 403),
        ("/echo", "X-Forwarded-Host: public.example", 200),
        ("/echo", "X-Forwarded-Host: other.example", 403),
    ],
)
async def test_origin_behind_a_proxy_that_replaces_the_host(path, header, status):
    async with serving(App(), hosts=["shop.example"]) as server:
        assert (await ask(server, path, "Origin: https://public.example", header)).status == status


async def test_action_requires_token_and_json(tmp_path: Path) -> None:
    token = tmp_path / "token"
    token.write_text(TOKEN)
    token.chmod(0o600)
    async with serving(App(), token=token) as server:
        done = await ask(server, "/do", *JSON, method="POST", body=b"{}")
        assert (done.status, done.body) == (200, b"/do? {}")
        assert (await ask(server, "/do", JSON[0], method="POST", body=b"{}")).status == 401
        assert (await ask(server, "/do", JSON[0], "Authorization: Bearer x", method="POST", body=b"{}")).status == 401
        for kind in ("text/plain", "application/x-www-form-urlencoded", "multipart/form-data"):
            refused = await ask(server, "/do", f"Content-Type: {kind}", JSON[1], method="POST", body=b"{}")
            assert refused.status == 415
        assert (await ask(server, "/do", JSON[1], method="POST")).status == 415
        assert (await ask(server, "/do", *JSON, "Origin: http://evil.example", method="POST", body=b"{}")).status == 403
        assert (await ask(server, "/do")).headers["allow"] == "POST"
    async with serving(App()) as server:
        assert (await ask(server, "/do", *JSON, method="POST", body=b"{}")).status == 403


# -- websockets


async def closed(socket: Websocket) -> tuple[int, str | None]:
    """Wait for the close frame, and return its code and reason."""
    with pytest.raises(Closed) as raised:
        while True:
            await socket.hear()
    return raised.value.said


async def test_websocket_shares_http_port() -> None:
    async with serving(App()) as server:
        async with websocket(server, "/talk", "other, test.v1", "Origin: http://localhost") as socket:
            for text in ("a", "ä" * 20_000, ""):
                await socket.say(text)
                assert await socket.hear() == f"{text}!"
            assert (await ask(server, "/")).status == 200
        await eventually(lambda: server.connections == 0)


PROTOCOL = "Sec-WebSocket-Protocol: test.v1"


@pytest.mark.parametrize(
    ("path", "lines", "status"),
    [
        ("/talk", (*UPGRADE[1:], PROTOCOL), 400),
        ("/talk", UPGRADE, 400),
        ("/talk", (*UPGRADE[:2], "Sec-WebSocket-Key: short", UPGRADE[3], PROTOCOL), 400),
        ("/talk", (*UPGRADE, "Sec-WebSocket-Protocol: other"), 400),
        ("/talk", (*UPGRADE[:3], "Sec-WebSocket-Version: 8", PROTOCOL), 400),
        ("/talk", (*UPGRADE, PROTOCOL, "Origin: http://evil.example"), 403),
        ("/nothing", (*UPGRADE, PROTOCOL), 404),
        ("/echo", (*UPGRADE, PROTOCOL), 200),
    ],
)
async def test_invalid_websocket_upgrade_is_rejected(path: str, lines: tuple[str, ...], status: int) -> None:
    async with serving(App()) as server:
        assert (await ask(server, path, *lines)).status == status


async def test_websocket_violation_sends_close_code() -> None:
    app = App()
    async with serving(app) as server:
        async with websocket(server, "/talk", "test.v1") as socket:
            await socket.say("x" * 70_000)
            assert await closed(socket) == (1009, "a message exceeds 65536 characters")
        async with websocket(server, "/talk", "test.v1") as socket:
            await socket.say("x" * 262_200)  # Its header already exceeds the limit in bytes.
            assert await closed(socket) == (1009, "a message exceeds 65536 characters")
        async with websocket(server, "/talk", "test.v1") as socket:
            await socket.say(b"bytes")
            assert await closed(socket) == (1003, "only text messages are supported")
        async with websocket(server, "/talk", "test.v1") as socket:
            await socket.send(CloseConnection(code=4000, reason="enough"))
            assert await closed(socket) == (4000, "enough")
        async with websocket(server, "/talk", "test.v1"):
            pass
        await eventually(lambda: len(app.closed) == 5)
        assert [error.code for error in app.closed] == [1009, 1009, 1003, 4000, 1006]
        assert "enough" in str(app.closed[3])
        await eventually(lambda: server.connections == 0)


async def test_a_message_within_the_limit_arrives_in_any_number_of_reads_and_fragments() -> None:
    async with serving(App()) as server, websocket(server, "/talk", "test.v1") as socket:
        text = "\U0001f600" * 65_536  # 65 reads, with the header
        await socket.say(text)
        assert await socket.hear() == f"{text}!"
        await socket.send(*[TextMessage("a", message_finished=False)] * 2000, TextMessage(""))
        assert await socket.hear() == "a" * 2000 + "!"


@pytest.mark.parametrize(
    ("event", "limit", "reason"),
    [
        (TextMessage("", message_finished=False), 1000, "more than 1000 consecutive empty fragments"),
        (Pong(), 10_000, "more than 10000 pings and pongs in 10 seconds"),
    ],
    ids=["fragments", "pongs"],
)
async def test_frames_without_data_are_limited(mock_clock, event, limit, reason) -> None:
    async with serving(App()) as server, websocket(server, "/talk", "test.v1") as socket:
        for _ in range(2):
            await socket.send(*[event] * limit, TextMessage("a"))
            assert await socket.hear() == "a!"
            mock_clock.jump(10)
        await socket.send(*[event] * (limit + 1))
        assert await closed(socket) == (1008, reason)


async def test_a_ping_is_answered_at_once_and_a_pong_is_ignored() -> None:
    async with serving(App()) as server, websocket(server, "/talk", "test.v1") as socket:
        await socket.send(Pong(b"unasked"))
        for number in range(20):
            await socket.ping(b"%d" % number)
            assert await socket.next_event() == Pong(b"%d" % number)


async def test_pongs_and_the_messages_of_another_task_share_the_connection() -> None:
    class Streaming(App):
        async def repeat(self, socket):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(socket.receive)
                for _ in range(30):
                    await socket.send("x" * 300_000)

    async with (
        serving(Streaming(), write_timeout=20) as server,
        websocket(server, "/talk", "test.v1") as socket,
    ):
        await socket.send(*(Ping(b"%d" % number) for number in range(10)))
        assert {await socket.hear() for _ in range(30)} == {"x" * 300_000}
        assert socket.pongs == [b"%d" % number for number in range(10)]
        await socket.say("done")
        assert await closed(socket) == (1000, "done")


async def test_a_ping_may_arrive_with_a_close(caplog) -> None:
    async with serving(App()) as server, websocket(server, "/talk", "test.v1") as socket:
        await socket.send(Ping(b"there?"), CloseConnection(code=1000, reason="bye"))
        assert await closed(socket) == (1000, "bye")
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("target", "host", "origin", "status"),
    [
        ("http://localhost/echo?a=1", "other.test", None, 200),
        ("HTTPS://[::1]:80/echo?a=1", "localhost", "https://[::1]:80", 200),
        ("http://other.test/echo", "localhost", None, 421),
        ("http://localhost/echo", "other.test", "http://other.test", 403),
        ("http://other.test@localhost/echo", "localhost", None, 400),
        ("http:///echo", "localhost", None, 400),
        ("ftp://localhost/echo", "localhost", None, 404),
    ],
)
async def test_an_absolute_target_replaces_the_host_header(target, host, origin, status) -> None:
    async with serving(App()) as server:
        reply = await ask(server, target, *([f"Origin: {origin}"] if origin else []), host=host)
    assert reply.status == status
    assert (reply.body == b"/echo?a=1 ") == (status == 200)


@pytest.mark.parametrize(("rest", "body"), [("", b"<p>hello"), ("?a=/b", b"<p>hello"), ("/livez", b"live")])
async def test_an_absolute_target_reaches_files_and_pages(rest, body) -> None:
    async with serving(App()) as server:
        assert (await ask(server, f"http://localhost:1{rest}")).body == body


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_shutdown_and_handler_error_send_close_codes() -> None:
    async with serving(App()) as server:
        async with websocket(server, "/breaks", "test.v1") as socket:
            await socket.say("a")
            assert (await closed(socket))[0] == 1011
        async with websocket(server, "/talk", "test.v1") as socket:
            server.close()
            assert await closed(socket) == (1001, "server shutting down")


async def test_websocket_write_timeout() -> None:
    app = App()
    async with serving(app, write_timeout=0.2) as server, websocket(server, "/talk", "test.v1") as socket:
        with trio.fail_after(20), pytest.raises(trio.BrokenResourceError):
            while True:
                await socket.say("x" * 60_000)
        assert app.closed[0].reason == "write timed out"
