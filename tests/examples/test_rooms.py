"""`examples.rooms`, with clients on memory streams and a virtual clock."""

import trio
import trio.testing

from actors import method, open_system
from actors.testing import open_test_system
from examples import rooms


async def exchange(client, line):
    await client.send_all(line + b"\n")
    return await client.receive_some()


def connect(server):
    client, stream = trio.testing.memory_stream_pair()
    server.attach(stream)
    return client


async def join(server, room):
    client = connect(server)
    assert await exchange(client, room) == b"* joined\n"
    return client


async def test_a_silent_room_keeps_its_members_and_its_lines_stay_in_it(autojump_clock):
    async with open_test_system() as system:
        server = await rooms.start(system, 0)
        first, second, other = [await join(server, room) for room in (b"a/b", b"a/b", b"\xff")]
        await trio.sleep(600)
        assert await exchange(first, b"hello") == await second.receive_some() == b"> hello\n"
        assert await exchange(other, b"alone") == b"> alone\n"


async def test_an_empty_room_expires_and_frees_its_key(autojump_clock):
    async with open_test_system() as system:
        server = await rooms.start(system, 0, max_rooms=1)
        first, second = await join(server, b"a"), connect(server)
        assert await exchange(second, b"b") == b"* too many rooms, try again later\n"
        await first.aclose()
        await trio.sleep(30)
        assert await exchange(second, b"b") == b"* joined\n"


async def test_a_room_keeps_its_members_after_crashes(autojump_clock, monkeypatch):
    class Fragile(rooms.Room):
        @method
        def say(self, line: bytes) -> None:
            super().say(b"%d" % int(line))

    monkeypatch.setattr(rooms, "Room", Fragile)
    async with open_system() as system:
        server = await rooms.start(system, 0)
        member = await join(server, b"a")
        for _ in range(10):
            assert await exchange(await join(server, b"a"), b"not a number") == b""
        await trio.sleep(600)
        assert await exchange(member, b"7") == b"> 7\n"


async def test_connected_members_do_not_delay_a_shutdown(autojump_clock):
    async with open_system() as system:
        server = await rooms.start(system, 0)
        clients = [await join(server, b"%d" % (number % 5)) for number in range(20)]
        began = trio.current_time()
    assert trio.current_time() - began < 3
    assert system.report.is_healthy()
    assert [await client.receive_some() for client in clients] == [b""] * 20
