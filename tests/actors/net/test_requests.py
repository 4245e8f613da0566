"""Requests, framing, pushes and the end of one connection."""

import gc
import weakref
from functools import partial

import pytest
import trio
import trio.testing

from actors import Actor, Call, Group, handles, method
from actors.net import Connection, listen
from actors.testing import eventually
from tests.actors.net._clients import Echo, connect, connect_unbuffered, expect, read_all


class LengthPrefixed(Echo):
    """A frame has one byte for its length. A length of 0 is a heartbeat, and 255 is malformed."""

    def take_frame(self, buffer):
        size = buffer[0]
        if size == 0:
            del buffer[0]
        elif size == 255:
            self.context.stop()
        elif len(buffer) > size:
            frame = bytes(buffer[1 : size + 1])
            del buffer[: size + 1]
            return frame
        return None


async def send_in_pieces(client, data, size):
    for start in range(0, len(data), size):
        await client.send_all(data[start : start + size])
        await trio.testing.wait_all_tasks_blocked()
    await client.send_eof()


@pytest.mark.parametrize("piece", [1, 3, 100])
async def test_lines_are_answered_in_order_however_they_arrive(system, piece):
    client = connect(await listen(system, [], Echo))
    await send_in_pieces(client, b"one\r\n\ntwo\nincomplete", piece)
    assert await read_all(client) == b"one\n\ntwo\n"


@pytest.mark.parametrize("piece", [1, 100])
async def test_own_framing_can_skip_bytes_and_reject_input(system, piece):
    client = connect(await listen(system, [], LengthPrefixed, max_frame=4))
    await send_in_pieces(client, b"\x03one\x00\x00\x03two\x01\n\xff\x04late", piece)
    assert await read_all(client) == b"one\ntwo\n\n\n"


async def test_connection_takes_methods_between_the_requests_of_its_client(system):
    class Player(Connection[Call["Player"]]):
        score = 0

        async def started(self):
            players.join(self.context.ref)

        async def received(self, line):
            await trio.sleep(1)
            self.score += int(line)
            await self.show("score")

        @method
        async def show(self, label: str) -> int:
            await self.write(f"{label} {self.score}\n".encode())
            return self.score

    players = Group("players")
    client = connect(await listen(system, [], Player))
    await client.send_all(b"2\n3\n")
    await trio.sleep(0.5)
    players.broadcast(Player.show("halftime"))
    await expect(client, b"score 2\nhalftime 2\nscore 5\n")
    assert await players.members[0].ask(Player.show("final")) == 5
    await expect(client, b"final 5\n")


async def test_become_changes_the_framing_from_the_next_frame(system):
    class Greeting(Echo):
        async def received(self, line):
            self.context.become(LengthPrefixed())

    client = connect(await listen(system, [], Greeting))
    await client.send_all(b"binary\n\x02hi")
    await expect(client, b"hi\n")


async def test_stashed_request_is_handled_again_before_the_next(system):
    class Gated(Echo):
        is_open = False

        async def received(self, line):
            await super().received(line) if self.is_open else self.context.stash()

        @handles(str)
        def open(self, msg):
            self.is_open = True
            self.context.unstash_all()

    client = connect(await listen(system, [], Gated, refs := []))
    await client.send_all(b"one\ntwo\n")
    await trio.sleep(1)
    refs[0].tell("open")
    await expect(client, b"one\ntwo\n")


async def test_stop_closes_after_the_output_of_the_handler_and_the_hook(system):
    class Quitting(Echo):
        async def received(self, line):
            self.context.stop()
            await self.write(b"x" * 200_000)

        async def stopping(self, reason):
            await self.write(b"bye")

    client = connect_unbuffered(await listen(system, [], Quitting))
    await client.send_all(b"quit\nnever handled\n")
    await client.send_all(b"discarded\n")
    assert await read_all(client) == b"x" * 200_000 + b"bye"


async def test_client_that_leaves_does_not_cancel_the_handler_of_a_hub(system):
    class Hub(Actor[Call["Hub"]]):
        @method
        async def work(self, connection: object) -> None:
            connection.tell(b"working")
            await trio.sleep(5)
            finished.append(True)

    class Asking(Echo):
        async def received(self, line):
            await self.write(b"accepted")
            await hub.ask(Hub.work(self.context.ref))

    hub, finished = await system.spawn(Hub), []
    client = connect_unbuffered(await listen(system, [], Asking, refs := []))
    await client.send_all(b"work\n")
    await trio.sleep(1)
    await client.aclose()
    assert (await refs[0].wait_stopped()).kind == "stopped"
    assert finished == [True]


async def test_write_to_a_lost_client_does_nothing_and_a_loop_sees_the_stop(system):
    class Endless(Echo):
        async def received(self, line):
            while not self.context.stopping:
                await self.write(b"x" * 1000)

    client = connect_unbuffered(await listen(system, [], Endless, refs := []))
    await client.send_all(b"go\n")
    await expect(client, b"x" * 100_000)
    await client.aclose()
    assert (await refs[0].wait_stopped()).kind == "stopped"
    refs[0].tell(b"does not raise")


async def test_backlog_of_pushes_takes_few_sends(system):
    client = connect_unbuffered(await listen(system, [], Echo, refs := []))
    await eventually(lambda: refs)
    for _ in range(200):
        refs[0].tell(b"x")
    assert await client.receive_some() == b"x" * 200


@pytest.mark.parametrize("factory", [partial(Echo, refs=None), lambda: Echo()])
async def test_factory_can_create_the_connections(system, factory):
    client = connect(await listen(system, [], factory))
    await client.send_all(b"hello\n")
    await expect(client, b"hello\n")


async def test_ended_connection_keeps_neither_its_stream_nor_its_instance(system):
    class Recorded(Echo):
        async def received(self, line):
            kept.append(weakref.ref(self))
            await super().received(line)

    server = await listen(system, [], Recorded, refs := [])
    client, accepted = trio.testing.memory_stream_pair()
    kept = [weakref.ref(accepted)]
    server.attach(accepted)
    del accepted
    await send_in_pieces(client, b"hello\n", 10)
    assert await read_all(client) == b"hello\n"
    await trio.testing.wait_all_tasks_blocked()
    gc.collect()
    assert [weak() for weak in kept] == [None, None]
    assert not refs[0].alive


@pytest.mark.parametrize(("max_frame", "sizes"), [(65536, [65536, 65536, 18928]), (1_000_000, [150_000])])
async def test_large_write_to_a_memory_stream_arrives_in_pieces_that_fit_max_frame(system, max_frame, sizes):
    class Upload(Echo):
        def take_frame(self, buffer):
            size = len(buffer)
            buffer.clear()
            return b"%d" % size

    client = connect(await listen(system, [], Upload, max_frame=max_frame))
    await send_in_pieces(client, bytes(150_000), 150_000)
    assert list(map(int, (await read_all(client)).split())) == sizes
