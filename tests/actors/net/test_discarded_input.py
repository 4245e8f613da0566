"""Input that a lost connection or a stopping server discards is logged."""

import re
import socket

import pytest
import trio
import trio.testing

from actors import open_system
from actors.net import listen
from actors.testing import open_test_system
from tests.actors.net._clients import (
    Echo,
    Recorder,
    assert_served,
    connect,
    connect_unbuffered,
    read_all,
    warnings_of,
)
from tests.actors.net.test_tls import connect_tls


@pytest.mark.parametrize("is_tls", [False, True])
@pytest.mark.parametrize("count", [1, 20])
async def test_requests_of_a_lost_client_are_logged_and_not_run(system, caplog, is_tls, count):
    server = await listen(system, [], Recorder, lines := [], 1)
    client = connect_tls(server) if is_tls else connect(server)
    for data in [b"order\n"] * count if is_tls else [b"order\n" * count]:
        await client.send_all(data)
    await client.aclose()
    await trio.sleep(60)
    assert len(lines) <= 2
    sizes = re.findall(r"lost a client, and discarded at least (\d+) bytes .* resend the requests", caplog.text)
    assert sizes == ([] if count == 1 else [str(6 * (count - len(lines)))])


@pytest.mark.parametrize("is_tls", [False, True])
@pytest.mark.parametrize("how", ["shutdown", "drain", "stop"])
async def test_stop_logs_one_total_and_stays_healthy(autojump_clock, caplog, how, is_tls):
    async with open_test_system() as system:
        server = await listen(system, [], Recorder, lines := [], 1)
        for count in (1, 5, 10):
            await (connect_tls if is_tls else connect)(server).send_all(b"order\n" * count)
        await trio.sleep(0.5)
        if how != "shutdown":
            await getattr(server.ref, how)()
    (warning,) = warnings_of(caplog)
    assert "stopped, and discarded at least 78 bytes of input from 2 clients" in warning
    assert (len(lines), system.report.is_healthy()) == (3, True)


@pytest.mark.parametrize("is_tls", [False, True])
async def test_request_that_arrives_during_the_close_is_logged(autojump_clock, caplog, is_tls):
    async with open_test_system() as system:
        await assert_served(client := (connect_tls if is_tls else connect)(await listen(system, [], Echo)))
        system.drain()
        await trio.sleep(0.5)
        await client.send_all(b"late\n")
    assert "of input from 1 client." in caplog.text


@pytest.mark.parametrize("one_way", [False, True])
@pytest.mark.parametrize("seconds", [0.5, 5], ids=["in a shutdown", "before"])
async def test_own_stop_discards_input_without_a_warning(autojump_clock, caplog, one_way, seconds):
    class Quitting(Echo):
        async def received(self, line):
            await trio.sleep(1)
            self.context.stop()

    async with open_test_system() as system:
        await (client := connect(await listen(system, [], Quitting, one_way=one_way))).send_all(b"quit\nmore\n")
        await trio.sleep(seconds)
    assert (await read_all(client), warnings_of(caplog)) == (b"", [])


@pytest.mark.actor_system(unread_failures=LookupError)
async def test_client_that_is_lost_after_its_actor_has_crashed_is_not_logged_too(autojump_clock, caplog):
    class Crashing(Echo):
        async def received(self, line):
            await self.write(b"unread\n")
            raise LookupError(line)

    async with open_system() as system:
        client = connect_unbuffered(await listen(system, [], Crashing))
        await client.send_all(b"first\nsecond\n")
        await trio.sleep(1)
        await client.aclose()
        await trio.sleep(1)
    assert "LookupError" in caplog.text
    assert "lost a client" not in caplog.text


async def test_input_of_clients_that_were_not_yet_accepted_is_logged(caplog):
    async with open_test_system() as system:
        server = await listen(system, 0, Recorder, lines := [])
        await trio.testing.wait_all_tasks_blocked()
        for _ in range(30):
            with socket.create_connection(server.addresses[0]) as client:
                client.sendall(b"a\n")
        system.drain()
    missing = 30 - len(lines)
    assert f"at least {2 * missing} bytes of input from {missing} clients" in caplog.text


@pytest.mark.parametrize("answers", [False, True])
async def test_one_way_is_advised_only_to_a_server_that_never_answers(autojump_clock, caplog, answers):
    class Collector(Echo):
        async def received(self, line):
            await trio.sleep(1)
            if answers:
                await self.write(line)

    async with open_test_system() as system:
        await connect(await listen(system, [], Collector)).send_all(b"line\n" * 10)
        await trio.sleep(0.5)
    (warning,) = warnings_of(caplog)
    assert ("one_way=True" in warning, "resend the requests" in warning) == (not answers, answers)


async def test_next_warning_includes_what_the_rate_limit_has_hidden(system, caplog):
    server = await listen(system, [], Recorder, lines := [], 1)
    for _ in range(3):
        async with connect(server) as client:
            await client.send_all(b"\n" * 100)
        await trio.sleep(20)
    _, second = warnings_of(caplog)
    assert f"({300 - len(lines)} bytes from all clients so far)" in second
