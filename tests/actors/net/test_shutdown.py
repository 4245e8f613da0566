"""A shutdown answers the accepted requests, and no client can make it unhealthy."""

from contextlib import suppress

import pytest
import trio
import trio.testing

from actors import Actor, Call, Child, method, one_for_one
from actors.net import listen
from actors.testing import open_test_system
from tests.actors.net._clients import Echo, assert_served, connect, connect_unbuffered, read_all, warnings_of


class Hub(Actor[Call["Hub"]]):
    def __init__(self, refs, notes):
        self.refs = refs
        self.notes = notes

    @method
    async def relay(self, data: bytes) -> None:
        await trio.sleep(0.5)
        self.notes.append(data)
        for ref in self.refs:
            ref.tell(data)


class Member(Echo):
    def __init__(self, refs, hub):
        super().__init__(refs)
        self.hub = hub

    async def received(self, line):
        await self.hub.ask(Hub.relay(line))


class Sleeper(Echo):
    """Answers `SECONDS WRITES` after that time, with so many writes of 64 KiB."""

    async def received(self, line):
        seconds, writes = line.split()
        await trio.sleep(float(seconds))
        for _ in range(int(writes)):
            await self.write(b"x" * 65536)


async def keep_sending(client):
    with suppress(trio.BrokenResourceError):
        while True:
            await client.send_all(b"x")
            await trio.sleep(0.3)


@pytest.mark.parametrize("is_supervised", [False, True])
async def test_shutdown_answers_accepted_requests_and_delivers_the_backlog_of_a_hub(autojump_clock, is_supervised):
    refs, notes = [], []
    async with open_test_system(shutdown_within=30) as system:
        supervision = await system.supervise(one_for_one())
        hub = await (supervision.start(Child(Hub, refs, notes)) if is_supervised else system.spawn(Hub, refs, notes))
        server = await listen(system, [], Member, refs, hub, needs=[hub])
        pipelining, half_closed, idle = clients = [connect(server) for _ in range(3)]
        await pipelining.send_all(b"a\nb\nc\nd\n")
        await trio.sleep(0.7)
        for _ in range(30):
            hub.tell(Hub.relay(b"."))
        system.drain()
        await trio.sleep(1)
        await half_closed.send_eof()
        await idle.send_all(b"too late\n")
    assert b"".join(notes) == b"ab" + b"." * 30
    assert [await read_all(client) for client in clients] == [b"".join(notes)] * 3


@pytest.mark.parametrize("seconds", [27.9, 28, 28.5, 28.99])
@pytest.mark.parametrize("keeps_sending", [False, True])
async def test_handler_that_ends_just_before_the_deadline_leaves_the_shutdown_healthy(
    autojump_clock, seconds, keeps_sending
):
    async with trio.open_nursery() as nursery:
        async with open_test_system(shutdown_within=30) as system:
            client = connect(await listen(system, [], Sleeper))
            await client.send_all(b"%f 3\n" % seconds)
            await trio.testing.wait_all_tasks_blocked()
            if keeps_sending:
                nursery.start_soon(keep_sending, client)
        nursery.cancel_scope.cancel()
    assert await read_all(client) == b"x" * 65536 * 3
    assert not system.report.annotations


@pytest.mark.parametrize(("seconds", "writes"), [(0, 3), (20, 3), (20, 1), (28.5, 3), (28.5, 1)])
async def test_client_that_does_not_read_leaves_the_shutdown_healthy(autojump_clock, caplog, seconds, writes):
    async with open_test_system(shutdown_within=30) as system:
        client = connect_unbuffered(await listen(system, [], Sleeper, write_timeout=100))
        await client.send_all(b"%f %d\n" % (seconds, writes))
        await trio.testing.wait_all_tasks_blocked()
    assert "shutdown_within=30 s" in warnings_of(caplog)[0]
    assert "slow clients disconnected" in str(system.report.annotations)


async def test_hook_of_a_slow_clients_connection_still_reaches_the_hub(autojump_clock):
    class Leaving(Sleeper):
        async def stopping(self, reason):
            await hub.ask(Hub.relay(b"left"))

    async with open_test_system(shutdown_within=30) as system:
        hub = await system.spawn(Hub, [], notes := [])
        client = connect_unbuffered(await listen(system, [], Leaving, needs=[hub], write_timeout=100))
        await client.send_all(b"0 3\n")
        await trio.testing.wait_all_tasks_blocked()
    assert notes == [b"left"]


async def test_idle_clients_delay_a_shutdown_by_one_second(autojump_clock):
    async with open_test_system() as system:
        await assert_served(client := connect(await listen(system, [], Echo)))
    assert (await read_all(client), trio.current_time()) == (b"", 1)


async def test_drain_of_one_server_answers_its_request_and_leaves_the_other_running(system):
    ending, staying = await listen(system, [], Sleeper), await listen(system, [], Echo)
    await (client := connect(ending)).send_all(b"2 1\n0 1\n")
    await trio.sleep(1)
    assert (await ending.ref.drain()).kind == "drained"
    assert await read_all(client) == b"x" * 65536
    await assert_served(connect(staying))


async def test_kill_does_not_wait_for_a_hook_that_writes_to_a_stalled_client(system):
    class Verbose(Sleeper):
        async def stopping(self, reason):
            await self.received(b"0 3")
            hooks.append(reason.kind)

    server, hooks = await listen(system, [], Verbose), []
    client = connect_unbuffered(server)
    await trio.testing.wait_all_tasks_blocked()
    await server.ref.kill()
    assert (await read_all(client), hooks, trio.current_time()) == (b"", ["killed"], 0)


@pytest.mark.parametrize("seconds", [0, 3])
@pytest.mark.parametrize("drains_server", [False, True])
async def test_stashed_request_is_discarded_and_leaves_the_shutdown_healthy(autojump_clock, seconds, drains_server):
    class Stashing(Echo):
        async def received(self, line):
            await trio.sleep(seconds)
            self.context.stash()

        async def stopping(self, reason):
            await self.write(reason.kind.encode())

    async with open_test_system(shutdown_within=30) as system:
        server = await listen(system, [], Stashing)
        await (client := connect(server)).send_all(b"a\nb\n")
        await trio.sleep(1)
        if drains_server:
            await server.ref.drain()
    assert system.report.is_healthy()
    assert await read_all(client) == b"drained"


class Departing(Sleeper):
    def __init__(self, hub):
        super().__init__()
        self.hub = hub

    async def stopping(self, reason):
        await self.hub.ask(Hub.relay(b"left"))


@pytest.mark.parametrize("seconds", [15, 18, 21])
async def test_hook_reaches_the_hub_if_its_client_stalls_late_in_a_shutdown(autojump_clock, caplog, seconds):
    async with open_test_system(shutdown_within=30) as system:
        hub = await system.spawn(Hub, [], notes := [])
        client = connect_unbuffered(await listen(system, [], Departing, hub, needs=[hub], write_timeout=100))
        await client.send_all(b"%d 3\n" % seconds)
        await trio.testing.wait_all_tasks_blocked()
    assert notes == [b"left"]
    assert "shutdown_within=30 s" in warnings_of(caplog)[0]


@pytest.mark.parametrize("seconds", [15, 20, 23])
async def test_healthy_reader_gets_a_large_answer_late_in_a_shutdown(autojump_clock, seconds):
    async def read():
        async for data in client:
            received.extend(data)
            await trio.sleep(0.1)

    received = bytearray()
    async with trio.open_nursery() as nursery, open_test_system(shutdown_within=30) as system:
        hub = await system.spawn(Hub, [], [])
        client = connect_unbuffered(await listen(system, [], Sleeper, needs=[hub]))
        await client.send_all(b"%d 40\n" % seconds)
        nursery.start_soon(read)
        await trio.testing.wait_all_tasks_blocked()
    assert len(received) == 65536 * 40
