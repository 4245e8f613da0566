"""At a signal, connections answer their requests, get their pushes, and reach other actors from their hooks."""

import socket
from contextlib import contextmanager

import pytest

from tests._subprocess import TIMEOUT

from ._signals import healthy_output, output_after, service

pytestmark = pytest.mark.system

SERVER = """
from actors.net import Connection, listen

class Hub(Actor[Call["Hub"]]):
    @method
    async def double(self, row: int, client: Ref) -> int:
        say("working")
        await outlast_the_signal(self.context.system)
        client.tell(Client.push(row))
        return 2 * row

class Client(Connection[Call["Client"]]):
    def __init__(self, hub, writer):
        self.hub, self.writer = hub, writer

    async def received(self, line):
        verb, self.row = line.split()[0], int(line.split()[1])
        request = Hub.double(self.row, self.context.ref)
        if verb == b"ask":
            await self.write(b"answer %d\\n" % await self.hub.ask(request))
        else:
            await self.hub.send(request)

    @method
    async def push(self, row: int) -> None:
        await self.write(b"push %d\\n" % row)

    async def stopping(self, reason):
        await trio.sleep(0.1)
        await self.writer.send(Writer.add(self.row))

async def main(system):
    server = await listen(system, 0, Client, await system.spawn(Hub), await system.spawn(Writer))
    say(server.addresses[0][1])
    await system.wait_stopped()
"""


@contextmanager
def client_of(process):
    with socket.create_connection(("127.0.0.1", int(process.read_line())), TIMEOUT) as connection:
        yield connection


def read_all(connection):
    with connection.makefile("rb") as stream:
        return stream.read()


@pytest.mark.parametrize(("verb", "expected"), [(b"ask", b"answer 42\npush 21\n"), (b"send", b"push 21\n")])
def test_client_gets_its_result_and_the_hook_of_its_connection_is_heard(tmp_path, verb, expected):
    with service(tmp_path, SERVER) as process:
        with client_of(process) as client:
            client.sendall(verb + b" 21\n")
            process.expect("working")
            process.process.terminate()
            assert read_all(client) == expected
        assert healthy_output(process) == ["saved 21"]


COLLECTOR = """
from actors.net import Connection, listen

class Sender(Connection):
    def __init__(self, buffer):
        self.buffer = buffer

    async def received(self, line):
        if line == b"0":
            say("reading")
        await self.buffer.ask(Buffer.add(int(line)))

async def main(system):
    buffer = await system.spawn(Buffer, await system.spawn(Writer))
    server = await listen(system, 0, Sender, buffer, one_way=True)
    say(server.addresses[0][1])
    await system.wait_stopped()
"""


def test_unread_input_of_a_one_way_client_passes_through_two_hooks(tmp_path):
    with service(tmp_path, COLLECTOR) as process:
        with client_of(process) as client:
            client.sendall(b"0\n1\n2\n3\n")
        process.expect("reading")
        assert output_after(process) == ["saved 0 1 2 3"]
