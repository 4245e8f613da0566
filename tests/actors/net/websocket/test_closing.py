"""Close codes, pings, departures and the shutdown."""

import re

import pytest
import trio
import trio.testing
from trio_websocket import wrap_client_stream

from actors import Actor, method, open_system
from actors.net import listen
from actors.testing import open_test_system
from tests.actors.net._clients import connect, warnings_of

from ._clients import CLOSE, PING, PONG, TEXT, Echo, close, frame, open_raw


@pytest.mark.actor_system(unread_failures=(ValueError, ZeroDivisionError))
@pytest.mark.parametrize(
    ("action", "expected"),
    [
        (lambda self: self.context.stop(), close(1000)),
        (lambda self: self.close(4000, "é" * 100), close(4000, "é".encode() * 61)),
        (lambda self: self.refuse(), close(1008)),
        (lambda self: self.close(1006), close(1011)),
        (lambda self: 1 / 0, close(1011)),
    ],
)
async def test_close_code_says_why_the_actor_has_ended(autojump_clock, action, expected):
    class Ending(Echo):
        async def received(self, message):
            await self.write(message)
            action(self)

    async with open_system() as system:
        client = await open_raw(await listen(system, [], Ending))
        await client.send(frame(TEXT, b"a") + frame(TEXT, b"b"))
        assert await client.read_all() == [(TEXT, b"a"), expected]


async def test_pongs_keep_a_client_and_pushes_do_not(system, caplog):
    client = await open_raw(await listen(system, [], Echo, made := [], idle_timeout=60))
    for number in range(1, 6):
        assert (await client.read(), trio.current_time()) == ((PING, b""), 20 * number)
        await client.send(frame(PONG))
    made[0].context.send_every(7, Echo.push("tick"))
    assert (set(await client.read_all()), trio.current_time()) == ({(PING, b""), (TEXT, b"tick")}, 160)
    assert "answered no ping for idle_timeout=60 s" in caplog.text


async def test_slow_handler_neither_delays_a_pong_nor_makes_its_client_idle(system, nursery):
    server = await listen(system, [], Echo, [], 30, idle_timeout=10)
    client = await wrap_client_stream(nursery, connect(server), "localhost", "/", message_queue_size=10)
    await client.send_message(message := bytes(40_000))
    await client.ping()
    assert trio.current_time() == 0
    for _ in range(3):
        await client.send_message(message)
    assert [await client.get_message() for _ in range(4)] == [message] * 4


@pytest.mark.parametrize(("sends_close", "one_way"), [(True, False), (False, True), (False, False)])
async def test_messages_of_a_client_that_leaves_are_handled_or_logged(system, caplog, sends_close, one_way):
    client = await open_raw(await listen(system, [], Echo, made := [], 1, one_way=one_way))
    await client.send(frame(TEXT, b"a") * 50 + frame(CLOSE) * sends_close)
    await client.stream.aclose()
    await trio.sleep(60)
    missing = 50 - len(made[0].messages)
    assert (missing == 0) == (sends_close or one_way)
    assert re.findall(r"discarded at least (\d+)", caplog.text) == ([str(missing)] if missing else [])
    assert not made[0].context.ref.alive


async def test_streaming_handler_ends_when_its_client_closes_and_the_next_message_is_handled(system):
    class Streaming(Echo):
        async def received(self, message):
            self.messages.append((message, self.context.stopping))
            while message == "follow" and not self.context.stopping:
                await self.write("tick")
                await trio.sleep(5)

    client = await open_raw(await listen(system, [], Streaming, made := []))
    await client.send(frame(TEXT, b"follow") + frame(TEXT, b"next") + frame(*close(1001)))
    assert (await client.read_all(), trio.current_time()) == ([(TEXT, b"tick"), close(1001)], 0.25)
    await made[0].context.ref.wait_stopped()
    assert (made[0].messages, trio.current_time()) == ([("follow", False), ("next", False)], 10)


async def test_write_that_fails_in_started_does_not_end_the_first_handler(system):
    class Greeting(Echo):
        async def started(self):
            for _ in range(2):
                await self.write("hello")
                await trio.sleep(1)

        async def received(self, message):
            self.messages.append((message, self.context.stopping))

    client = await open_raw(await listen(system, [], Greeting, made := []))
    await client.send(frame(TEXT, b"first") + frame(TEXT, b"second") + frame(CLOSE))
    await made[0].context.ref.wait_stopped()
    assert made[0].messages == [("first", False), ("second", False)]


async def test_push_after_the_close_does_not_lose_a_stashed_message(system):
    class Gated(Echo):
        async def received(self, message):
            await super().received(message) if trio.current_time() else self.context.stash()

        @method
        def open(self) -> None:
            self.context.unstash_all()

    client = await open_raw(await listen(system, [], Gated, made := []))
    await client.send(frame(TEXT, b"a") + frame(CLOSE))
    for push in (Gated.push("news"), Gated.open()):
        await trio.sleep(1)
        made[0].context.ref.tell(push)
    await made[0].context.ref.wait_stopped()
    assert made[0].messages == ["a"]


async def test_shutdown_sends_the_backlog_and_then_1001_although_another_client_closes(autojump_clock, caplog):
    class Hub(Actor):
        @method
        async def publish(self) -> None:
            await trio.sleep(0.5)
            for each in made:
                each.context.ref.tell(Echo.push("event"))

    async with open_test_system(shutdown_within=30) as system:
        hub = await system.spawn(Hub)
        server = await listen(system, [], Echo, made := [], needs=[hub])
        staying, leaving = await open_raw(server), await open_raw(server)
        for _ in range(10):
            hub.tell(Hub.publish())
        system.drain()
        await trio.sleep(1)
        await leaving.send(frame(CLOSE))
        await staying.send(frame(TEXT, b"late") + frame(PONG))
    assert await staying.read_all() == [(TEXT, b"event")] * 10 + [close(1001)]
    assert system.report.is_healthy()
    assert "at least 4 bytes of input from 1 client" in caplog.text


async def test_one_way_shutdown_handles_the_messages_until_the_clients_close_frame(autojump_clock, caplog):
    async with open_test_system(shutdown_within=30) as system:
        client = await open_raw(await listen(system, [], Echo, made := [], 1, one_way=True))
        system.drain()
        assert await client.read() == close(1001)
        await client.send(frame(TEXT, b"a") * 5 + frame(CLOSE))
    assert (made[0].messages, await client.read_all(), warnings_of(caplog)) == (["a"] * 5, [], [])
