"""A client that leaves during a request keeps its place in `max_connections` only for a limited time."""

from collections.abc import AsyncIterator

import pytest
import trio
import trio.testing

from actors import Actor, Call, method
from actors.net import listen
from actors.testing import open_test_system
from tests._polling import until
from tests.actors.net._clients import Echo, assert_served, connect, connect_unbuffered, expect, read_all, warnings_of


class Hub(Actor[Call["Hub"]]):
    def __init__(self):
        self.polls = []
        self.finished = 0

    @method
    def poll(self) -> bytes:
        self.polls.append(reply := self.context.later(Hub.poll))
        return reply

    @method
    async def work(self) -> None:
        await trio.sleep(100.5)
        self.finished += 1

    @method(concurrent=2)
    async def overlap(self) -> None:
        await self.work()

    @method(concurrent=2)
    async def subscribe(self) -> AsyncIterator[bytes]:
        yield await trio.sleep_forever()


class Waiting(Echo):
    def __init__(self, refs, hub):
        super().__init__(refs)
        self.hub = hub

    @method(concurrent=2)
    async def relay(self) -> None:
        await self.hub.ask(Hub.work())

    async def received(self, line):
        match line.split():
            case [b"stash"]:
                self.context.stash()
            case [b"poll"]:
                await self.write(await self.hub.ask(Hub.poll()))
            case [b"work"]:
                await self.hub.ask(Hub.work())
            case [b"overlap"]:
                await self.hub.ask(Hub.overlap())
            case [b"relay"]:
                await self.context.ref.send(Waiting.relay())
            case [b"subscribe"]:
                async with self.hub.stream(Hub.subscribe()) as items:
                    await anext(items)
            case [b"hang"]:
                await trio.sleep_forever()
            case [b"follow"]:
                while True:
                    await self.write(b"tick")
                    await trio.sleep(0.1)
            case [b"check"]:
                while not self.context.stopping:  # noqa: ASYNC110 (there is no event for it)
                    await trio.sleep(0.1)
            case [b"sleep", seconds]:
                await trio.sleep(float(seconds))
                await self.write(b"slept\n")
            case _:
                await super().received(line)


async def start(system, connection=Waiting, on=(), idle_timeout=10):
    ref = await system.spawn(hub := Hub())
    limits = {"max_connections": 1, "idle_timeout": idle_timeout}
    return await listen(system, on, connection, refs := [], ref, needs=[ref], **limits), refs, hub


@pytest.mark.parametrize("pipelined", [0, 10, 100_000])
@pytest.mark.parametrize("line", [b"stash", b"poll", b"hang", b"follow", b"check", b"subscribe"])
async def test_departed_client_frees_its_place_and_its_actor_ends(autojump_clock, caplog, line, pipelined):
    async with open_test_system() as system:
        server, refs, _ = await start(system)
        await (client := connect(server)).send_all(line + b"\n")
        await trio.sleep(0.05)
        await client.send_all(b"a\n" * pipelined)
        await client.aclose()
        await trio.sleep(11.5)
        await assert_served(connect(server))
        (warning,) = warnings_of(caplog)
        assert "its actor has not finished within idle_timeout=10 s" in warning
        assert refs[0].alive == (line not in (b"stash", b"check"))
        await trio.sleep(10)
        assert not refs[0].alive
    assert system.report.is_healthy()


async def test_departed_client_frees_its_place_without_cancelling_the_handler_of_a_hub(system):
    server, refs, hub = await start(system)
    await (client := connect(server)).send_all(b"work\n")
    await client.aclose()
    await trio.sleep(10.1)
    await assert_served(connect(server))
    assert ((await refs[0].wait_stopped()).kind, hub.finished) == ("stopped", 1)


@pytest.mark.parametrize("line", [b"overlap", b"relay"])
async def test_departed_client_cancels_no_handler_of_a_hub_through_a_concurrent_call(system, line):
    server, refs, hub = await start(system)
    await (client := connect(server)).send_all(line + b"\n")
    await trio.sleep(0.05)
    await client.aclose()
    await refs[0].wait_stopped()
    assert hub.finished == 1


async def test_departed_client_does_not_cancel_the_handler_of_a_pool_member(system):
    hub = Hub()
    pool = await system.pool(lambda: hub, size=1)
    await (client := connect(await listen(system, [], Waiting, [], pool, idle_timeout=10))).send_all(b"work\n")
    await client.aclose()
    await trio.sleep(101)
    assert hub.finished == 1


async def test_departed_client_frees_its_place_if_its_actor_is_stuck_in_started(system):
    class Greeting(Waiting):
        async def started(self):
            await super().started()
            if len(self.refs) == 1:
                await self.hub.ask(Hub.poll())

    server, refs, _ = await start(system, Greeting)
    await connect(server).aclose()
    await trio.sleep(20.1)
    await assert_served(connect(server))
    await trio.sleep(10)
    assert not refs[0].alive


async def test_half_closed_client_has_the_whole_idle_timeout_for_each_request(system):
    server, _, _ = await start(system)
    client = connect(server)
    await trio.sleep(9)
    await client.send_all(b"sleep 9\nsleep 9\n")
    await client.send_eof()
    assert await read_all(client) == b"slept\nslept\n"


@pytest.mark.parametrize("connect", [connect, connect_unbuffered])
async def test_client_that_stays_gets_its_late_answers_in_order(system, connect):
    server, _, _ = await start(system)
    await (client := connect(server)).send_all(b"sleep 50\n")
    await trio.sleep(20)
    await client.send_all(b"a\nsleep 30\nb\n")
    await expect(client, b"slept\na\nslept\nb\n")
    await assert_served(client)
    await client.send_eof()
    assert await read_all(client) == b""


@pytest.mark.system
@pytest.mark.parametrize("leaves", [False, True])
async def test_socket_shows_whether_a_client_has_left_behind_much_pipelined_input(caplog, leaves):
    async with open_test_system() as system:
        server, refs, hub = await start(system, on=0, idle_timeout=0.5)
        async with await trio.open_tcp_stream(*server.addresses[0]) as client:
            await client.send_all(b"poll\n")
            await until(lambda: hub.polls)
            await client.send_all(pipelined := (b"x" * 999 + b"\n") * 80)
            if leaves:
                await client.send_eof()
                await until(lambda: not refs[0].alive)
                assert "idle_timeout=0.5 s" in warnings_of(caplog)[0]
            else:
                await trio.sleep(2)
                hub.polls[0].set(b"answer")
                await expect(client, b"answer" + pipelined)
