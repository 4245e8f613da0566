"""Requests, origins and refusals."""

from functools import partial

import pytest
import trio
import trio.testing

from actors import InvalidSetting, open_system
from actors.net import listen
from lifecycle import ContractViolation
from tests.actors.net._clients import connect, read_all, warnings_of

from ._clients import REQUEST, TEXT, Echo, close, frame, open_raw, request_with


@pytest.mark.parametrize("prefix", [b"", b"http://localhost"])
async def test_upgrade_shows_the_path_and_the_headers(system, prefix):
    request = request_with("Cookie: a=1", "COOKIE: b=2", "X-Name: é", "X-Name: b")
    request = request.replace(b"/ ", prefix + b"/a%20b?c=1 ").replace(b": Upgrade", b": keep-alive, upgrade")
    client = await open_raw(await listen(system, [], partial(Echo, made := [])), request + frame(TEXT, b"early"))
    assert b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=" in client.response
    assert await client.read() == (TEXT, b"early")
    assert made[0].path == "/a%20b?c=1"
    assert [made[0].headers.get(name) for name in ("Cookie", "x-name", "HOST", "x")] == [
        "a=1; b=2",
        "é, b",
        "localhost",
        None,
    ]


@pytest.mark.parametrize(
    ("old", "new", "status"),
    [
        (b"GET", b"POST", 400),
        (b"GET", b"\x16\x03\x01", 400),
        (b"/ ", b"/\xff ", 400),
        (b"1.1", b"1.0", 400),
        (b"Host", b"Other", 400),
        (b"Upgrade: websocket", b"Upgrade: h2c", 400),
        (b"ZQ==", b"", 400),
        (b"Host", b"Content-Length: 5\r\nHost", 400),
        (b": 13", b": 8", 426),
        pytest.param(b"localhost", b"x" * 17_000, 431, id="long"),
        pytest.param(b"\r\n\r\n", b"x" * 17_000, 431, id="endless"),
    ],
)
async def test_bad_request_is_refused_at_once_without_an_actor(system, caplog, old, new, status):
    server = await listen(system, [], Echo, made := [], max_connections=1)
    client = await open_raw(server, REQUEST.replace(old, new))
    assert (client.status, await read_all(client.stream), made, trio.current_time()) == (status, b"", [], 0)
    await client.stream.aclose()
    assert (await open_raw(server)).status == 101
    assert len(warnings_of(caplog)) == 1


async def test_stalled_request_ends_at_its_timeout_and_a_port_check_is_not_logged(system, caplog):
    server = await listen(system, [], Echo, handshake_timeout=3)
    await connect(server).aclose()
    await (stalled := connect(server)).send_all(REQUEST[:20])
    assert (await read_all(stalled), trio.current_time()) == (b"", 3)
    (warning,) = warnings_of(caplog)
    assert "WebSocket handshake took longer than handshake_timeout=3 s" in warning


@pytest.mark.parametrize(
    ("listed", "sent"),
    [
        (" HTTPS://Shop.Example:443/", "https://shop.example"),
        ("http://shop.example", "http://SHOP.example:80"),
        ("http://[::1]:3000", "http://[::1]:3000"),
        ("capacitor://localhost", "capacitor://localhost"),
        ("null", "null"),
        ("*", "anything"),
    ],
)
async def test_listed_origin_is_admitted_in_any_spelling(system, listed, sent):
    server = await listen(system, [], Echo, origins=[listed])
    assert (await open_raw(server, request_with(f"Origin: {sent}"))).status == 101


@pytest.mark.parametrize(
    ("sent", "advice"),
    [
        ("http://localhost", "pass origins=['http://localhost']"),
        ("http://shop.example:443", "pass origins=['http://shop.example:443']"),
        ("https://shop.example.test", "pass origins=['https://shop.example.test']"),
        ("null", "Serve the page over HTTP"),
        ("", "not a valid origin"),
        ("https://shop.example\r\nOrigin: https://a.test", "not a valid origin"),
        ("https://shop.example@a.test\x1b%s\x85", "not a valid origin"),
    ],
)
async def test_foreign_origin_gets_403_and_no_actor(system, caplog, sent, advice):
    for settings in ({}, {"origins": ["https://shop.example"]}):
        client = await open_raw(await listen(system, [], Echo, made := [], **settings), request_with(f"Origin: {sent}"))
        assert (client.status, made) == (403, [])
    assert [advice in text and text.isprintable() for text in warnings_of(caplog)] == [True, True]


@pytest.mark.parametrize(
    ("origins", "advice"),
    [
        ("https://a.test", "must be a list"),
        (None, "must be a list"),
        (["a.test"], "Write a scheme"),
        (["https://a.test/chat"], "without a path"),
        (["wss://a.test"], "address of the page"),
        (["https://*.a.test"], "Wildcards"),
        (["https://bücher.test"], "Punycode"),
    ],
)
async def test_origin_that_could_never_match_is_an_error(system, origins, advice):
    with pytest.raises(InvalidSetting, match=advice):
        await listen(system, [], Echo, origins=origins)


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize(
    ("action", "status", "frames"),
    [
        (lambda self: self.refuse(401), 401, []),
        (lambda self: self.refuse(499), 499, []),
        (lambda self: self.refuse(200), 500, []),
        (lambda self: self.close(4001, "log in"), 101, [(TEXT, b"hello"), close(4001, b"log in")]),
    ],
)
async def test_started_decides_before_the_upgrade(autojump_clock, action, status, frames):
    class Deciding(Echo):
        async def started(self):
            await trio.sleep(1)
            action(self)
            await self.write("hello")

    async with open_system() as system:
        client = await open_raw(await listen(system, [], Deciding, made := []), REQUEST + frame(TEXT, b"early"))
        assert (client.status, await client.read_all(), made[0].messages) == (status, frames, [])


@pytest.mark.parametrize(("cause", "status"), [("own stop", 403), ("idle_timeout", 503), ("server stop", 503)])
async def test_status_of_an_actor_that_ends_in_started_says_whether_to_try_again(system, nursery, cause, status):
    class Slow(Echo):
        async def started(self):
            if cause == "server stop":
                nursery.start_soon(server.ref.drain)
            await trio.sleep(15 if cause == "idle_timeout" else 1)
            if cause == "own stop":
                self.context.stop()

    server = await listen(system, [], Slow, idle_timeout=10, one_way=True)
    assert (await open_raw(server)).status == status


@pytest.mark.parametrize(("proposed", "is_confirmed"), [("a, chat.v1", True), ("chat", False)])
async def test_subprotocol_is_confirmed_only_if_proposed(system, proposed, is_confirmed):
    class Chat(Echo):
        subprotocol = "chat.v1"

    client = await open_raw(await listen(system, [], Chat), request_with(f"Sec-WebSocket-Protocol: {proposed}"))
    assert (client.status, b"Protocol: chat.v1" in client.response) == (101, is_confirmed)


@pytest.mark.actor_system(unread_failures=ContractViolation)
async def test_lambda_as_a_factory_is_explained(autojump_clock, caplog):
    async with open_system() as system:
        with pytest.raises(InvalidSetting, match=r"functools\.partial"):
            await listen(system, [], lambda: Echo(), origins=["*"])
        await connect(await listen(system, [], lambda: Echo())).send_all(REQUEST)
        await trio.sleep(1)
    assert "Pass the class itself" in caplog.text


@pytest.mark.parametrize(("name", "value"), [("take_frame", lambda self, buffer: None), ("subprotocol", ["a"])])
def test_member_that_would_be_ignored_is_an_error(name, value):
    with pytest.raises(TypeError, match=name):
        type("Mistaken", (Echo,), {name: value})


async def test_each_kind_of_refusal_is_logged_once_whatever_the_clients_send(system, caplog):
    server = await listen(system, [], Echo)
    for number in range(5):
        await open_raw(server, b"GET /%d HTTP/1.0\r\n\r\n" % number)
        await open_raw(server, request_with("Cookie: " + "x" * (17_000 + number)))
        await open_raw(server, REQUEST.replace(b": 13", b": %d" % number))
    plain, long, version = warnings_of(caplog)
    assert ("does not ask for" in plain, "longer than" in long, "Version must be" in version) == (True, True, True)
