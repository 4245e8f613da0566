"""`listen(health_path=)` and `listen(pings=False)`."""

import pytest
import trio

from actors import InvalidSetting, open_system
from actors.net import listen
from lifecycle import RuntimeConfig, open_runtime
from tests.actors.net._clients import Echo as LineEcho, read_all, warnings_of

from ._clients import PING, REQUEST, TEXT, Echo, close, frame, open_raw

CHECK = b"GET /healthz HTTP/1.1\r\nHost: 10.0.0.1\r\n\r\n"


@pytest.mark.parametrize(
    "check",
    [
        CHECK,
        b"OPTIONS /healthz HTTP/1.0\r\n\r\n",
        b"HEAD http://localhost/healthz?from=balancer HTTP/1.0\r\n\r\n",
        b"GET /healthz HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nOrigin: http://a.test\r\n\r\n",
    ],
)
async def test_a_check_gets_200_without_an_actor_or_a_warning_and_frees_its_place(system, caplog, check):
    server = await listen(system, [], Echo, made := [], health_path="/healthz", max_connections=1)
    for _ in range(2):
        client = await open_raw(server, check)
        assert (client.status, client.unread, await read_all(client.stream)) == (200, b"", b"")
        await client.stream.aclose()
    assert (made, warnings_of(caplog)) == ([], [])


@pytest.mark.parametrize(
    ("sent", "status"),
    [
        (REQUEST.replace(b"/ ", b"/healthz "), 101),
        (REQUEST.replace(b"/ ", b"/healthz ").replace(b"Upgrade: websocket\r\n", b""), 400),
        (REQUEST.replace(b"/ ", b"/healthz ").replace(b"Sec-WebSocket-Key", b"Other"), 400),
        (CHECK.replace(b"GET", b"POST"), 400),
        (CHECK.replace(b"healthz", b"healthz/more"), 400),
    ],
    ids=["websocket", "no upgrade", "no key", "post", "other path"],
)
async def test_other_requests_are_no_checks(system, sent, status):
    assert (await open_raw(await listen(system, [], Echo, health_path="/healthz"), sent)).status == status


async def test_a_check_gets_503_during_the_drain_delay_while_clients_are_still_served(autojump_clock):
    async with open_runtime(RuntimeConfig(signals=False, drain_delay=5)) as context, open_system(context) as system:
        server = await listen(system, [], Echo, health_path="/healthz")
        statuses = [(await open_raw(server, CHECK)).status]
        context.runtime.shutdown_after_delay_("pre_stop")
        statuses += [(await open_raw(server, each)).status for each in (CHECK, REQUEST)]
    assert statuses == [200, 503, 101]


@pytest.mark.parametrize(("pings", "first"), [(True, (PING, b"")), (False, close(1000))])
async def test_without_pings_a_quiet_client_gets_nothing_until_its_idle_timeout(system, pings, first):
    client = await open_raw(await listen(system, [], Echo, pings=pings, idle_timeout=100))
    await trio.sleep(10)
    await client.send(frame(TEXT, b"hello"))
    assert await client.read() == (TEXT, b"hello")
    assert (await client.read(), trio.current_time()) == (first, 20 if pings else 110)


@pytest.mark.parametrize(
    ("connection", "options", "problem"),
    [
        *(
            (Echo, {"health_path": path}, "must be a path")
            for path in ("healthz", "", "/a?b", "/a b", "/é", b"/", True)
        ),
        (Echo, {"pings": 20}, "pings must be True or False"),
        (LineEcho, {"pings": False}, "pings applies only to a WebSocketConnection"),
        (LineEcho, {"health_path": "/"}, "health_path applies only to a WebSocketConnection"),
    ],
)
async def test_a_setting_that_is_invalid_or_has_no_effect_is_refused(system, connection, options, problem):
    with pytest.raises(InvalidSetting, match=problem):
        await listen(system, [], connection, **options)
