"""With `one_way=True`, input is handled to its end."""

import socket

import pytest
import trio
import trio.testing

from actors import Actor, InvalidSetting, Mailbox, method
from actors.net import listen
from actors.testing import open_test_system
from tests.actors.net._clients import (
    Echo,
    Recorder,
    assert_served,
    connect,
    read_all,
    warnings_of,
)
from tests.actors.net.test_tls import connect_tls

LINES = [b"%d" % number for number in range(20)]


async def send_lines(client):
    for line in LINES:
        await client.send_all(line + b"\n")


@pytest.mark.parametrize("connect", [connect, connect_tls])
async def test_input_behind_a_failed_write_is_handled(system, caplog, connect):
    async with connect(await listen(system, [], Recorder, lines := [], 2, refs := [], one_way=True)) as client:
        await send_lines(client)
    await trio.sleep(41)
    assert (lines, refs[0].alive, warnings_of(caplog)) == (LINES, False, [])


async def test_pushes_to_a_lost_client_do_not_fill_its_mailbox(system, caplog):
    class Member(Recorder):
        mailbox = Mailbox(100)

    async with connect(await listen(system, [], Member, lines := [], 0, refs := [], one_way=True)) as client:
        await client.send_all(b"x\n" * 50)
    while not refs or refs[0].alive:
        for ref in refs * 10:
            ref.tell(b"push")
        await trio.lowlevel.checkpoint()
    assert (len(lines), warnings_of(caplog)) == (50, [])


@pytest.mark.parametrize("connect", [connect, connect_tls])
@pytest.mark.parametrize("drains_server", [False, True])
async def test_stop_handles_the_input_until_a_second_of_silence(autojump_clock, caplog, drains_server, connect):
    async with open_test_system(shutdown_within=30) as system:
        server = await listen(system, [], Recorder, lines := [], 0.25, one_way=True)
        await send_lines(connect(server))
        if drains_server:
            await server.ref.drain()
    assert (lines, warnings_of(caplog), system.report.is_healthy()) == (LINES, [], True)
    assert 6 <= trio.current_time() < 6.2


async def test_sender_sees_an_eof_and_can_still_finish(autojump_clock, caplog):
    async with open_test_system() as system:
        client = connect(await listen(system, [], Recorder, lines := [], one_way=True))
        system.drain()
        assert await read_all(client) == b""
        await send_lines(client)
        await client.aclose()
    assert (lines, warnings_of(caplog)) == (LINES, [])
    assert trio.current_time() < 0.2


async def test_long_input_is_cut_off_in_time_for_the_hooks(autojump_clock, caplog):
    class Store(Actor):
        @method
        def add(self, line: bytes) -> None:
            lines.append(line)

    class Leaving(Recorder):
        async def stopping(self, reason):
            await store.ask(Store.add(b"left"))

    async with open_test_system(shutdown_within=30) as system:
        store = await system.spawn(Store)
        await send_lines(connect(await listen(system, [], Leaving, lines := [], 1, needs=[store], one_way=True)))
    cut_off, total = warnings_of(caplog)
    assert "a third of the shutdown timeout" in cut_off
    assert "at least 30 bytes" in total
    assert (lines, system.report.is_healthy()) == ([*LINES[:10], b"left"], True)


async def test_clients_that_were_not_yet_accepted_are_served_at_a_stop(caplog):
    async with open_test_system(shutdown_within=60) as system:
        server = await listen(system, 0, Recorder, lines := [], one_way=True, max_connections=8)
        for line in LINES:
            with socket.create_connection(server.addresses[0]) as client:
                client.sendall(line + b"\n")
        system.drain()
    assert (sorted(lines), warnings_of(caplog)) == (sorted(LINES), [])


async def test_incomplete_last_frame_is_logged(system, caplog):
    async with connect(await listen(system, [], Echo, one_way=True)) as client:
        await client.send_all(b"one\ntwo")
    await trio.sleep(1)
    assert "at least 3 bytes of the input of a client: it ended with an incomplete frame" in caplog.text


async def test_idle_server_delays_neither_wait_idle_nor_a_short_shutdown(autojump_clock, caplog):
    async with open_test_system(shutdown_within=1) as system:
        await assert_served(connect(await listen(system, [], Echo, one_way=True)))
        with trio.fail_after(5):
            await system.wait_idle()
    assert (warnings_of(caplog), system.report.is_healthy()) == ([], True)


async def test_one_way_must_be_a_bool(system):
    with pytest.raises(InvalidSetting, match=r"True or False \(got 'false'\)"):
        await listen(system, [], Echo, one_way="false")


async def test_stop_logs_the_records_that_tls_has_not_decrypted(system, caplog):
    client = connect_tls(server := await listen(system, [], Recorder, [], 1, one_way=True))
    for _ in range(50):
        await client.send_all(b"a\n")
    await server.ref.stop()
    assert "at least 98 bytes" in caplog.text
